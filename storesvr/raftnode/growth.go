package raftnode

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// Growth returns this replica's measurement of how much the counters have increased.
func (g *Group) Growth() growth.Reading { return g.fsm.meter.Read() }

// EstimateKeys returns about how many keys and request IDs this replica stores.
func (g *Group) EstimateKeys() uint64 { return g.fsm.estimateKeys() }

// Coverage summarizes the Set's current state for a backup header, and reports whether the Set is
// in service. If begin is true, it also starts measuring how far the counters grow after this
// backup.
func (g *Group) Coverage(begin bool) (c state.Coverage, open bool) {
	_ = g.Read(func(st *state.State) { // if the read fails, open stays false
		if begin {
			g.fsm.meter.Cut()
		}
		c, open = st.Coverage(g.Growth(), time.Now()), st.Closed == ""
	})
	return c, open
}

// measure records a counter increase for the growth rate statistics. It uses the log entry's
// timestamp, because with the current time a log replay would look like a traffic burst.
func (f *fsm) measure(k terms.Key, by uint64, jump bool) { f.meter.Add(f.appendedAt, k, by, jump) }

// measureCreated keeps a new key's first value for followGrowth. Only the highest of an entry matters.
func (f *fsm) measureCreated(by uint64) { f.mostCreated = max(f.mostCreated, by) }

// followGrowth updates the meter after a command has been applied.
func (f *fsm) followGrowth(c state.Command) {
	if f.mostCreated > 0 {
		f.meter.AddCreated(f.appendedAt, f.mostCreated)
		f.mostCreated = 0
	}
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
