package leader

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

// This file limits how many counters travel between AllocSvrs at once.
//
// An owner that gives up a section sends its counters to the stores, as a parcel. The section is then packed,
// and nobody serves it until its next owner has loaded the parcel. A handover thus has two steps, and the leader
// paces each by removing some of them from its decision. The next decision proposes them again.
//
//	decision.revoke  the old owner must pack the section  paceHandovers
//	decision.assign  the next owner must load it          paceLoads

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
	_, toLoad := loading(s.meta)
	d.assign = slices.DeleteFunc(d.assign, func(a state.Assignment) (postponed bool) {
		packedKeys := parcel.Keys(s.meta.Parcels[a.Section]...)
		if packedKeys > 0 && toLoad[a.To] >= loadingKeysMax {
			d.awaitsLoads = true
			return true
		}
		toLoad[a.To] += packedKeys
		return false
	})
}

// paceHandovers postpones handovers until the earlier ones are served, so that a section is unavailable
// for only a few commits.
//
// Handovers give way to callers like other bulk work, unless they are awaited, as by a stop or a drain.
func (s *situation) paceHandovers(d *decision, sections []placement.Section, awaited bool) {
	limit := uint64(movingKeysMax)
	if s.callersWait && !awaited {
		limit = admission.BusyKeys
	}
	// A new leader knows no section's size until its owner's first heartbeat, and so moves such sections singly.
	keysOf := func(sec *placement.Section) uint64 {
		if s.loads[sec.Owner] == nil {
			return limit
		}
		return sec.Keys
	}

	// Keys are under way while their next owner loads them, and before that while their old owner packs them.
	var underWay uint64
	_, toLoad := loading(s.meta)
	for _, keys := range toLoad {
		underWay += keys
	}
	for i := range sections {
		if sections[i].Moving && sections[i].To != 0 {
			underWay += keysOf(&sections[i])
		}
	}

	d.revoke = slices.DeleteFunc(d.revoke, func(m move) (postponed bool) {
		sec := &sections[m.section]
		switch {
		case m.to == 0: // Without a next owner, nobody would serve the section sooner.
		case sec.Moving, s.meta.Sections[m.section].Packed: // The section is out of service already.
		case underWay >= limit:
			return true
		default:
			underWay += keysOf(sec)
		}
		return false
	})
}
