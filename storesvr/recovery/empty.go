package recovery

import (
	"crypto/rand"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// EmptyCopy returns a copy without counters, which stands in for a Set that has no backup. It takes what all Sets
// share, such as the cluster ID, the Set map and the users, from the metadata of any Set of the cluster.
func EmptyCopy(shared *state.Meta, set string, sections uint32) *Copy {
	g := shared.Genesis
	g.Set, g.Directory, g.Sections, g.Closed = set, shared.Published.Home == set, sections, ""
	g.BootstrapID, g.Key = status.NewBootstrapID(time.Now()), rand.Text()
	// The settings of the first Set must list its initial spaces, and nothing shows how many those were.
	g.Spaces = shared.Spaces()[:1]
	m := &state.Meta{
		Genesis: g, Version: shared.Version, Lease: shared.Lease, LeaseMax: shared.Lease, Users: shared.Users,
		Sections:  make([]state.SectionState, sections),
		Published: shared.Published, Ranges: sets.Normal(shared.Published.Map.Owned(set)),
		Sessions: map[terms.SessionID]*state.SessionState{}, Draining: map[string]bool{}, In: state.Incomings{}, Out: state.Outgoings{},
	}
	m.Published.Spaces = shared.Spaces()
	if g.Directory {
		m.Directory = &sets.Directory{Published: m.Published, LastMove: LastMigration(shared)}
	}
	c := &Copy{Name: "an empty Set " + set, Origin: OwnData, Applied: 1}
	c.Set, c.Meta, c.Checksum = set, m, emptyChecksum
	return c
}

// emptyChecksum marks the result of EmptyCopy, which has no file to verify or read.
const emptyChecksum = "none"

func (c *Copy) isEmpty() bool { return c.Checksum == emptyChecksum }

// HasBackup reports whether the survey has found a copy from which a Set could be recovered.
func (s *Survey) HasBackup() bool {
	return slices.ContainsFunc(s.Copies, func(c *Copy) bool { return c.Err == nil && c.HasServed() })
}
