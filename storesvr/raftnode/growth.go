package raftnode

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/growth"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Growth returns this replica's measurement of how much the counters have increased.
func (g *Group) Growth() growth.Reading { return g.fsm.meter.Read() }

// Coverage describes what a backup taken now would contain, and reports whether the Set is in
// service. A caller that is starting a backup sets begin, which starts a new measurement of counter
// growth.
func (g *Group) Coverage(begin bool) (c state.Coverage, open bool) {
	_ = g.Read(func(st *state.State) { // a failed store reports the Set as out of service
		if begin {
			g.fsm.meter.Cut()
		}
		c, open = st.Coverage(g.Growth(), time.Now()), st.Closed == ""
	})
	return c, open
}

// measure records a counter increase with the timestamp of its log entry, so that replaying the log
// does not look like a traffic burst.
func (f *fsm) measure(k terms.Key, by uint64, jump bool) { f.meter.Add(f.appendedAt, k, by, jump) }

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
