package answers

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/node/health"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Console is what the HTTP API says of the cluster: of Status what the console shows, and
// what it needs beside that.
type Console struct {
	Cluster      string        `json:"cluster"`
	ClusterID    string        `json:"cluster_id"`
	Sets         []ConsoleSet  `json:"sets"`
	MapVersion   uint64        `json:"map_version"`
	RouteVersion uint64        `json:"route_version"`
	Moves        []ConsoleMove `json:"moves"`
	// Problems are for people; Advice says of each why it matters and what mends it.
	Problems []string         `json:"problems"`
	Advice   []health.Problem `json:"advice"`
}

// ConsoleSet is one Set of the cluster.
type ConsoleSet struct {
	Name   string   `json:"name"`
	Ranges []string `json:"ranges"`
	// Served: every section has an owner whose lease lasts, as far as this node knows.
	Served       bool           `json:"served"`
	Stores       []ConsoleStore `json:"stores"`
	Allocs       []ConsoleAlloc `json:"allocs"`
	RouteVersion uint64         `json:"route_version"`
	Sections     uint32         `json:"sections"`
	Unowned      uint32         `json:"unowned"`
	Moving       uint32         `json:"moving"`
	Said         health.Set     `json:"-"`
}

// ConsoleStore is a StoreSvr.
type ConsoleStore struct {
	ID            string `json:"id"`
	Addr          string `json:"addr"`
	Role          string `json:"role"`
	Applied       uint64 `json:"applied"`
	LastContactMS uint64 `json:"last_contact_ms"`
	// Silent: neither the leader nor this node hears of it.
	Silent bool `json:"silent"`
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
	// StoreMS is how long the stores take to answer it; 0 if they were not asked.
	StoreMS float64 `json:"store_ms"`
}

// ConsoleMove is a move of ranges between Sets.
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

// ConsoleSetOf is the answer for what is known of a Set. Served is still to be said.
func ConsoleSetOf(said health.Set) ConsoleSet {
	s := ConsoleSet{
		Name: said.Name, Ranges: append([]string{}, said.Ranges...), Stores: []ConsoleStore{}, Allocs: []ConsoleAlloc{},
		RouteVersion: said.RouteVersion, Sections: said.Sections, Unowned: said.Unowned, Moving: said.Moving, Said: said,
	}
	for _, n := range said.Stores {
		s.Stores = append(s.Stores, ConsoleStore{ID: n.Id, Addr: n.Addr, Role: n.Role, Applied: n.Applied, LastContactMS: n.LastContactMs, Silent: said.IsSilent(n)})
	}
	for _, n := range said.Allocs {
		s.Allocs = append(s.Allocs, ConsoleAlloc{n.Id, n.Addr, said.State(n), n.Sections, n.Keys, n.Rate, n.LeaseMs, n.HttpAddr, n.Version, n.StoreMs})
	}
	slices.SortFunc(s.Stores, func(x, y ConsoleStore) int { return byName(x.ID, y.ID) })
	slices.SortFunc(s.Allocs, func(x, y ConsoleAlloc) int { return byName(x.ID, y.ID) })
	return s
}

// byName has a2 before a10.
func byName(x, y string) int { return cmp.Or(cmp.Compare(len(x), len(y)), strings.Compare(x, y)) }

// ConsoleMoveOf is the answer for a move.
func ConsoleMoveOf(m *seqpb.MoveStatus) ConsoleMove {
	return ConsoleMove{strconv.FormatUint(m.GetId(), 10), m.GetFrom(), m.GetTo(), append([]string{}, m.GetRanges()...), m.GetState(), m.GetReason(), m.GetKeys(), m.GetKeysTotal(), m.GetEtaSeconds(), m}
}
