package state

// MaxVersion is the highest cluster version that this binary understands.
// docs/develop/storage-formats.md describes how to add one.
const MaxVersion = 10

// MinVersion is the cluster version of the previous release. A Set never serves below it.
const MinVersion = 10

// AgeVersion is the cluster version from which request IDs age on a monotonic clock, and generated
// ones are kept apart.
const AgeVersion = 5

// SettleManyVersion is the cluster version that introduced SettleMany.
const SettleManyVersion = 8

// evictedVersion is the cluster version from which a Set refuses the generated request IDs that it may
// have evicted, and keeps generated ones apart in a migration.
const evictedVersion = 6

// MarksEvicted reports whether the cluster version has Meta.Evicted, and the fields of ImportRequests
// that go with it.
func (m *Meta) MarksEvicted() bool { return m.ClusterVersion() >= evictedVersion }

// ClusterVersion is the version that every node of the Set understands. No
// command or field of a later version is replicated.
func (m *Meta) ClusterVersion() uint32 { return max(1, m.Version) }

// SetVersion raises the Set's cluster version. It never lowers it.
type SetVersion struct{ Version uint32 }

func (c SetVersion) apply(s *State, _ uint64, _ *Reply) Refusal {
	s.Version = max(s.Version, c.Version)
	return OK
}
