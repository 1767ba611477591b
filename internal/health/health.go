// Package health detects the cluster problems that seqctl status, the console and the metrics
// report.
//
// To add a kind of problem, report its data in seqpb.NodeReport or seqpb.SetStatus, and add a Kind
// and a check in checks.go. The generic SeqsvrProblem alert fires for kinds that have no alert
// rule.
package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

const (
	// SilentAfter is how long a store may go without contact before it counts as unreachable.
	SilentAfter = 2 * time.Second
	// LagMax is how many Raft log entries a healthy store may be behind the leader.
	LagMax = 10_000
)

// These are the states of an unhealthy AllocSvr.
const (
	Silent  = "silent"
	Expired = "expired"
	Lost    = "lost"
	// Unknown is the state of every AllocSvr while its Set has no leader.
	Unknown = "unknown"
)

// Problem is a condition that needs an operator's attention.
type Problem struct {
	// Bad marks a critical problem: keys are not served, or soon may not be.
	Bad  bool   `json:"bad"`
	What string `json:"what"`
	// Why explains the problem's impact, and whether the cluster recovers by itself.
	Why string `json:"why"`
	// Command is a command that fixes the problem or shows more detail.
	Command string `json:"command"`
	Set     string `json:"set"`
	Kind    Kind   `json:"kind"`
	// Node is empty unless the problem concerns a single node.
	Node string `json:"node,omitempty"`
}

// String formats the problem for a terminal.
func (p Problem) String() string { return fmt.Sprintf("%s. %s (%s)", p.What, p.Why, p.Command) }

// Set is the status of one Set. It comes from the leader, or from another store if there is no
// leader.
type Set struct {
	*seqpb.SetStatus
	// Silent maps a store's ID to true if the store is unreachable. If the map is nil, reachability
	// is taken from the leader's report.
	Silent map[string]bool
}

// Unheard reports whether no store of the Set has returned a status.
func (s *Set) Unheard() bool { return s.Sections == 0 && len(s.Stores) == 0 }

// Leader returns the Set's leader, or nil if there is none.
func (s *Set) Leader() *seqpb.StoreStatus {
	for _, n := range s.Stores {
		if n.Role == "leader" {
			return n
		}
	}
	return nil
}

// IsSilent reports whether a store is unreachable or has been out of contact for SilentAfter.
func (s *Set) IsSilent(n *seqpb.StoreStatus) bool {
	if s.Silent != nil {
		return s.Silent[n.Id]
	}
	return n.Unreachable || time.Duration(n.LastContactMs)*time.Millisecond >= SilentAfter
}

// Lag returns how many Raft log entries a store is behind the leader.
func (s *Set) Lag(n *seqpb.StoreStatus) uint64 {
	if l := s.Leader(); l != nil && l.Applied > n.Applied {
		return l.Applied - n.Applied
	}
	return 0
}

// Expired reports whether an AllocSvr's lease has expired. Only a leader knows the remaining lease
// time.
func (s *Set) Expired(n *seqpb.AllocStatus) bool {
	return s.Leader() != nil && n.LeaseMs <= 0 || n.State == Expired
}

// State returns an AllocSvr's state, or Unknown if the Set has no leader.
func (s *Set) State(n *seqpb.AllocStatus) string {
	if s.Leader() == nil {
		return Unknown
	}
	return n.State
}

// Problems returns the problems of a cluster, critical ones first.
func Problems(sets []Set, moves []*seqpb.MoveStatus, now time.Time) []Problem {
	found := []Problem{}
	if len(sets) == 0 {
		found = append(found, Problem{Kind: NoSets, Bad: true, What: "The cluster has no Sets", Why: "Start all initial nodes. Separate stores need the bootstrap setting.", Command: startNode})
	}
	for i := range sets {
		found = append(found, sets[i].problems(now)...)
	}
	found = append(found, checkUploads(sets)...)
	for _, m := range moves {
		found = append(found, checkMove(m, sets)...)
	}
	slices.SortStableFunc(found, func(a, b Problem) int {
		switch {
		case a.Bad == b.Bad:
			return 0
		case a.Bad:
			return -1
		}
		return 1
	})
	return found
}

// FromTable is FromRoutes for every Set.
func FromTable(t *router.Table) (all []*seqpb.SetStatus) {
	for _, set := range t.Sets {
		all = append(all, FromRoutes(set))
	}
	return all
}

// FromRoutes builds a Set's status from the route table, for use when none of its stores answers.
func FromRoutes(r *router.SetRoutes) *seqpb.SetStatus {
	pb := &seqpb.SetStatus{Name: r.Name, RouteVersion: r.Version, Sections: uint32(len(r.Sections))}
	for _, addr := range r.Stores {
		pb.Stores = append(pb.Stores, &seqpb.StoreStatus{Id: addr, Addr: addr, Role: "follower", Unreachable: true})
	}
	for i := range r.Nodes {
		n := &seqpb.AllocStatus{Id: r.Nodes[i].ID, Addr: r.Nodes[i].Addr, State: Unknown}
		for _, section := range r.Sections {
			if section.Owner == r.Nodes[i].Session {
				n.Sections++
			}
		}
		pb.Allocs = append(pb.Allocs, n)
	}
	return pb
}
