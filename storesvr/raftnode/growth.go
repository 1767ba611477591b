package raftnode

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/growth"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Growth is how far the counters have grown, as measured by this replica.
func (g *Group) Growth() growth.Reading { return g.fsm.meter.Read() }

// Coverage is what a backup taken now would cover, and whether the Set is open.
// Pass begin when starting one, so that all later growth counts against it.
func (g *Group) Coverage(begin bool) (c state.Coverage, open bool) {
	_ = g.Read(func(st *state.State) { // a failed store counts as closed
		if begin {
			g.fsm.meter.Cut()
		}
		c, open = st.Coverage(g.Growth(), time.Now()), st.Closed == ""
	})
	return c, open
}

// measure uses the entry's own time, so that replaying a log does not look like a burst.
func (f *fsm) measure(k terms.Key, by uint64, jump bool) { f.meter.Add(f.appendedAt, k, by, jump) }

// followGrowth keeps the meter at or above the replicated reading.
func (f *fsm) followGrowth(c state.Command) {
	switch c := c.(type) {
	case state.Reopen:
		f.meter.Cut()
	case state.NoteRecovery:
		f.meter.Merge(c.Growth)
		if c.Backup.MadeMS != 0 {
			f.meter.Cut()
		}
	}
}
