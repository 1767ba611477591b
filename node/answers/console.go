package answers

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Console is the cluster status that the HTTP API returns: the part of Status that the web console
// shows, and a few fields that only the console needs.
type Console = clusterStatus[ConsoleSet, ConsoleMove]

// ConsoleSet is one Set of the cluster.
type ConsoleSet struct {
	Name   string   `json:"name"`
	Ranges []string `json:"ranges"`
	// Served is true if every section has an owner with a valid lease, as far as this node knows.
	Served       bool           `json:"served"`
	Stores       []ConsoleStore `json:"stores"`
	Allocs       []ConsoleAlloc `json:"allocs"`
	RouteVersion uint64         `json:"route_version"`
	Sections     uint32         `json:"sections"`
	Unowned      uint32         `json:"unowned"`
	Moving       uint32         `json:"moving"`
	Facts        health.Facts   `json:"facts"`
	Said         health.Set     `json:"-"`
}

// ConsoleStore is a StoreSvr.
type ConsoleStore struct {
	ID            string `json:"id"`
	Addr          string `json:"addr"`
	Role          string `json:"role"`
	Applied       uint64 `json:"applied"`
	LastContactMS uint64 `json:"last_contact_ms"`
	// Silent is true if neither the leader nor this node can reach the store.
	Silent bool `json:"silent"`
	// Disk is as in Store.
	Disk string `json:"disk,omitempty"`
}

// ConsoleAlloc is an AllocSvr.
type ConsoleAlloc struct {
	ID       string  `json:"id"`
	Addr     string  `json:"addr"`
	State    string  `json:"state"`
	Sections uint32  `json:"sections"`
	Keys     uint64  `json:"keys"`
	Rate     float64 `json:"rate"`
	LeaseMS  int64   `json:"lease_ms"`
	HTTPAddr string  `json:"http_addr,omitempty"`
	Version  string  `json:"version,omitempty"`
	// StoreMS is the latency of the AllocSvr's store requests, or 0 if it has made none.
	StoreMS float64 `json:"store_ms"`
}

// ConsoleMove is a migration of key ranges between Sets.
type ConsoleMove struct {
	ID         string            `json:"id"`
	From       string            `json:"from"`
	To         string            `json:"to"`
	Ranges     []string          `json:"ranges"`
	State      string            `json:"state"`
	Reason     string            `json:"reason,omitempty"`
	Keys       uint64            `json:"keys"`
	KeysTotal  uint64            `json:"keys_total"`
	ETASeconds float64           `json:"eta_seconds"`
	Said       *seqpb.MoveStatus `json:"-"`
}

// ConsoleSetOf converts a Set's status. The caller must fill in Served.
func ConsoleSetOf(said health.Set) ConsoleSet {
	s := ConsoleSet{
		Name: said.Name, Ranges: append([]string{}, said.Ranges...), Stores: []ConsoleStore{}, Allocs: []ConsoleAlloc{},
		RouteVersion: said.RouteVersion, Sections: said.Sections, Unowned: said.Unowned, Moving: said.Moving, Said: said,
		Facts: health.FactsOf(&said, time.Now()),
	}
	for _, n := range said.Stores {
		s.Stores = append(s.Stores, ConsoleStore{ID: n.Id, Addr: n.Addr, Role: n.Role, Applied: n.Applied, LastContactMS: n.LastContactMs, Silent: said.IsSilent(n), Disk: diskOf(n)})
	}
	for _, n := range said.Allocs {
		s.Allocs = append(s.Allocs, ConsoleAlloc{n.Id, n.Addr, said.State(n), n.Sections, n.Keys, n.Rate, n.LeaseMs, n.HttpAddr, n.Version, n.StoreMs})
	}
	slices.SortFunc(s.Stores, func(x, y ConsoleStore) int { return byName(x.ID, y.ID) })
	slices.SortFunc(s.Allocs, func(x, y ConsoleAlloc) int { return byName(x.ID, y.ID) })
	return s
}

// byName orders node names so that a2 comes before a10.
func byName(x, y string) int { return cmp.Or(cmp.Compare(len(x), len(y)), strings.Compare(x, y)) }

// ConsoleMoveOf converts a migration's status.
func ConsoleMoveOf(m *seqpb.MoveStatus) ConsoleMove {
	return ConsoleMove{strconv.FormatUint(m.GetId(), 10), m.GetFrom(), m.GetTo(), append([]string{}, m.GetRanges()...), m.GetState(), m.GetReason(), m.GetKeys(), m.GetKeysTotal(), m.GetEtaSeconds(), m}
}
