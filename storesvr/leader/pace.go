package leader

import (
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

const (
	// loadingKeysMax is how many packed keys an AllocSvr may have yet to load before it is assigned no
	// further packed section. It loads that many in about a second.
	loadingKeysMax = 1 << 20
	// movingKeysMax is how many keys may be between two owners before no further handover starts. If
	// the next owner lacks room, the stores must release each of them before its section is served.
	movingKeysMax = 4 * admission.IdleKeys
)

// loading returns how many packed sections have an owner that does not serve them yet, and each such
// owner's keys.
func loading(m *state.Meta) (sections int, keys map[terms.SessionID]uint64) {
	keys = map[terms.SessionID]uint64{}
	for sec, parts := range m.Parcels {
		if st := &m.Sections[sec]; st.Packed && st.Owner != 0 {
			sections++
			keys[st.Owner] += parcel.Keys(parts...)
		}
	}
	return sections, keys
}

// paceLoads postpones the assignment of packed sections to AllocSvrs that are still loading others.
// After a restart of the Set, the first AllocSvr would otherwise get all counters, which may not fit
// in its arena. No caller waits longer for this, because a section is not served until it is loaded.
func (s *situation) paceLoads(d *decision) {
	if len(d.assign) == 0 {
		return
	}
	_, behind := loading(s.meta)
	var now []state.Assignment
	for _, a := range d.assign {
		keys := parcel.Keys(s.meta.Parcels[a.Section]...)
		if keys > 0 && behind[a.To] >= loadingKeysMax {
			d.awaitsLoads = true
			continue
		}
		behind[a.To] += keys
		now = append(now, a)
	}
	d.assign = now
}

// paceHandovers postpones handovers until the earlier ones are served, so that a section is unavailable
// for only a few commits. A section without a next owner is exempt, because nobody would serve it
// sooner. So is one that is not being served.
//
// Handovers give way to callers like other bulk work, unless they are awaited, as by a stop or a drain.
func (s *situation) paceHandovers(d *decision, sections []placement.Section, awaited bool) {
	limit := uint64(movingKeysMax)
	if s.callersWait && !awaited {
		limit = admission.BusyKeys
	}
	// A new leader knows no section's size until its owner's first heartbeat.
	weight := func(sec *placement.Section) uint64 {
		if s.loads[sec.Owner] == nil {
			return limit
		}
		return sec.Keys
	}
	var moving uint64
	_, behind := loading(s.meta)
	for _, keys := range behind {
		moving += keys
	}
	for i := range sections {
		if sections[i].Moving && sections[i].To != 0 {
			moving += weight(&sections[i])
		}
	}
	var now []move
	for _, m := range d.revoke {
		sec := &sections[m.section]
		exempt := m.to == 0 || sec.Moving || s.meta.Sections[m.section].Packed
		switch {
		case exempt:
		case moving >= limit:
			continue
		default:
			moving += weight(sec)
		}
		now = append(now, m)
	}
	d.revoke = now
}
