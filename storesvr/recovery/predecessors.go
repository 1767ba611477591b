package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file gives a recovered Set what it needs to keep its old machines out, and to find the other Sets.

// formerStoresMax limits the addresses that a recovered Set's leader keeps calling. Those of the oldest recoveries
// are dropped first.
const formerStoresMax = 64

// Predecessors is what a recovery knows beyond the data that it starts from.
type Predecessors struct {
	// BootstrapIDs has IDs that the Set has had. The recovery supersedes them all.
	BootstrapIDs []string
	// Stores has RPC addresses at which the Set's stores may have been.
	Stores []string
	// Survivors has the metadata of the other Sets that have said who owns the keys.
	Survivors []*state.Meta
	// Silent has the latest saved metadata of the other Sets that have not.
	Silent []*state.Meta
}

// Predecessors returns what the copies and the other Sets say about the Set that is recovered.
func (p *Plan) Predecessors() Predecessors {
	pre := Predecessors{Survivors: p.survivors, Silent: p.silentSets()}
	known := slices.Concat(pre.Survivors, pre.Silent)
	for _, c := range filter(p.Visible, p.Owns) {
		known = append(known, c.Meta)
	}
	for _, m := range known {
		if m.Genesis.Set == p.Base.Set {
			pre.BootstrapIDs = append(pre.BootstrapIDs, m.Genesis.BootstrapID)
			pre.Stores = append(pre.Stores, m.StoreAddresses()...)
		}
		info, _ := m.Published.Info(p.Base.Set)
		pre.BootstrapIDs, pre.Stores = append(pre.BootstrapIDs, info.Recovery), append(pre.Stores, info.Stores...)
	}
	return pre
}

// supersede gives m a new bootstrap ID, and makes self its only store. It must run after the last change to the version
// of the Set map.
func (pre *Predecessors) supersede(m *state.Meta, self state.StoreNode, now time.Time) {
	g := &m.Genesis
	own, _ := m.Published.Info(g.Set)
	g.BootstrapID = status.Successor(cmp.Or(g.BootstrapID, g.ClusterID), now, append(slices.Clone(pre.BootstrapIDs), own.Recovery)...)

	var replaced state.Replaced
	former := slices.Concat(m.StoreAddresses(), pre.Stores, m.Recovery.Replaced.Stores)
	m.Stores = map[string]state.StoreNode{self.ID: self}

	// The other Sets may have moved since the data was written. They do not know this machine either, so neither side
	// could find the other.
	m.Published.Sets = slices.Clone(m.Published.Sets)
	for i, info := range m.Published.Sets {
		if s := survivorOf(pre.Survivors, info.Name); s != nil && len(s.Stores) > 0 {
			m.Published.Sets[i].Stores = s.StoreAddresses()
		} else if m.Directory != nil && info.Name != g.Set {
			replaced.Excluded, replaced.MapVersion = append(replaced.Excluded, info.Name), m.Published.Map.Version
			// If that Set was recovered since the data was written, nobody else may be left to stop its old machines. They
			// read that in the Set map, once this Set has called them.
			if s := survivorOf(pre.Silent, info.Name); s != nil && m.ClusterVersion() >= state.RecordedRecoveryVersion {
				if id := s.Genesis.BootstrapID; status.Recovered(id) && id > info.Recovery && len(s.StoreAddresses()) > 0 {
					m.Published.Sets[i].Recovery, m.Published.Sets[i].Stores = id, s.StoreAddresses()
					former = slices.Concat(former, info.Stores, s.Recovery.Replaced.Stores)
				}
			}
		}
	}
	for _, addr := range former {
		if addr != self.RPCAddr && !slices.Contains(replaced.Stores, addr) && len(replaced.Stores) < formerStoresMax {
			replaced.Stores = append(replaced.Stores, addr)
		}
	}
	if m.Directory != nil {
		m.Directory.Published = m.Published
	}
	m.Recovery.Replaced = replaced
}

// keepExcluded does without the survivors that an earlier recovery of the first Set has excluded, and that have not heard
// of it. The first Set may have served their keys since, so those keys must not return to the lower counters there. Only
// the Set's own data can show that it has served nothing.
func (p *Plan) keepExcluded() (names []string) {
	own := p.Base.Meta
	if p.Base.Origin == OwnData && own.Closed == "" && len(own.Sessions)+len(own.Ended) == 0 {
		return nil
	}
	p.survivors = slices.DeleteFunc(p.survivors, func(s *state.Meta) bool {
		excluded := own.Recovery.Replaced.Excludes(s.Genesis.Set, s.Published.Map.Version)
		if excluded {
			names = append(names, s.Genesis.Set)
			p.note("Set %s stays excluded, as in the last recovery: it closes if it has keys that this Set may have served since", s.Genesis.Set)
		}
		return excluded
	})
	return names
}
