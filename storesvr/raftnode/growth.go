package raftnode

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/growth"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Growth is how far the counters have grown, as measured by this replica.
func (g *Group) Growth() growth.Reading { return g.fsm.meter.Read() }

// Coverage returns what a backup taken now would cover, and whether the Set is open. Set begin when
// starting a backup, so that all later growth is measured from that backup.
func (g *Group) Coverage(begin bool) (c state.Coverage, open bool) {
	_ = g.Read(func(st *state.State) { // a failed store counts as closed
		if begin {
			g.fsm.meter.Cut()
		}
		c, open = st.Coverage(g.Growth(), time.Now()), st.Closed == ""
	})
	return c, open
}

// measure records a counter's growth at the entry's own time, so that log replay does not look like
// a burst.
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
