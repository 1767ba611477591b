package state

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// MaxVersion is the highest cluster version that this binary understands.
// docs/develop/storage-formats.md describes how to add one.
const MaxVersion = 12

// MinVersion is the lowest cluster version at which a Set serves.
const MinVersion = terms.MinClusterVersion

// CheckMinVersion returns an error if a running Set is below MinVersion. Its nodes are then of a release
// that ignores what it does not know in a request.
func CheckMinVersion(set string, version uint32) error {
	if version < MinVersion {
		return fmt.Errorf("set %s is at cluster version %d, and this release needs %d: "+
			"stop the whole cluster, and upgrade all nodes", set, max(1, version), MinVersion)
	}
	return nil
}

// These cluster versions introduced commands or operations. Package codec labels each encoding with the
// lowest version that has all its parts.
const (
	// RecoveryVersion introduced NoteRecovery and RestoreUsers.
	RecoveryVersion = 3
	// RoundVersion introduced Round and exact spaces.
	RoundVersion = 4
	// AgeVersion introduced Round.AgeMS.
	AgeVersion = 5
	// ParcelVersion introduced parcels.
	ParcelVersion = 6
	// SpaceSettingsVersion introduced SetMaxJump and SetWorkers.
	SpaceSettingsVersion = 6
	// GrantVersion introduced grants.
	GrantVersion = 7
	// SettleManyVersion introduced SettleMany.
	SettleManyVersion = 8
	// DropSpaceVersion introduced DropSpace.
	DropSpaceVersion = 9
	// RecordedRecoveryVersion introduced the recoveries in the Set map.
	RecordedRecoveryVersion = 12
)

// The conditions below are all the ways in which the cluster version changes what a command does. Each is
// true in every Set that serves, and yet none may be removed. The replicas of an older Set stop at different
// entries of its log, and this binary applies the rest. An entry must then have the effect that it had in the
// old release, or the replicas diverge.

// recordsLostNodes reports whether an expired session adds its node to Meta.Lost.
func (m *Meta) recordsLostNodes() bool { return m.ClusterVersion() >= 2 }

// skipsDirectoryVersions reports whether a reopening, and a change of the map in a closed Set, skip the
// versions that a data loss may have hidden.
func (m *Meta) skipsDirectoryVersions() bool { return m.ClusterVersion() >= 4 }

// agesRequestsMonotonically reports whether imported request IDs age on the clock of package requestlog,
// rather than on the wall clock.
func (m *Meta) agesRequestsMonotonically() bool { return m.ClusterVersion() >= 5 }

// keepsGeneratedApart reports whether generated request IDs go to Meta.Generated.
func (m *Meta) keepsGeneratedApart() bool { return m.ClusterVersion() >= 5 }

// marksEvicted reports whether the Set refuses the generated request IDs that it may have evicted.
func (m *Meta) marksEvicted() bool { return m.ClusterVersion() >= 6 }

// marksSalted reports whether Meta.Evicted also marks salted request IDs.
func (m *Meta) marksSalted() bool { return m.ClusterVersion() >= 7 }

// allowsSpaceLists reports whether a user can be restricted to several spaces.
func (m *Meta) allowsSpaceLists() bool { return m.ClusterVersion() >= 7 }

// recordsEndedSessions reports whether a session that ends is added to Meta.Ended.
func (m *Meta) recordsEndedSessions() bool { return m.ClusterVersion() >= 11 }

// inheritsMarginsBySpace reports whether a migration raises the start of unused keys only in the space of its chunk.
func (m *Meta) inheritsMarginsBySpace() bool { return m.ClusterVersion() >= 12 }

// ClusterVersion is the version that every node of the Set understands. No
// command or field of a later version is replicated.
func (m *Meta) ClusterVersion() uint32 { return max(1, m.Version) }

// SetVersion raises the Set's cluster version. It never lowers it.
type SetVersion struct{ Version uint32 }

func (c SetVersion) apply(s *State, _ uint64, _ *Reply) Refusal {
	s.Version = max(s.Version, c.Version)
	return OK
}
