// Package health is the health model behind seqctl status, the console and the metrics.
//
// To add a kind of problem, put the fact into seqpb.NodeReport or seqpb.SetStatus, and add a
// Kind and a check in checks.go. The alert SeqsvrProblem covers kinds without their own rule.
package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

const (
	// SilentAfter is without a word from a store long after it should have been heard of.
	SilentAfter = 2 * time.Second
	// LagMax is how many entries a store may be behind under load.
	LagMax = 10_000
)

// States of an AllocSvr that is in trouble.
const (
	Silent  = "silent"
	Expired = "expired"
	Lost    = "lost"
	// Unknown is the state of every AllocSvr while its Set has no leader.
	Unknown = "unknown"
)

// Problem is something for an operator to look at.
type Problem struct {
	// Bad: keys are not served, or soon may not be.
	Bad  bool   `json:"bad"`
	What string `json:"what"`
	// Why it matters, and what happens by itself.
	Why string `json:"why"`
	// Command is what mends it, or shows more.
	Command string `json:"command"`
	Set     string `json:"set"`
	Kind    Kind   `json:"kind"`
	// Node is empty unless the problem concerns a single node.
	Node string `json:"node,omitempty"`
}

// String is for a terminal.
func (p Problem) String() string { return fmt.Sprintf("%s. %s (%s)", p.What, p.Why, p.Command) }

// Set is what is known of a Set, as its leader says it, or a store while none leads.
type Set struct {
	*seqpb.SetStatus
	// Silent stores, by id, where whoever asks knows it; nil: as the leader says.
	Silent map[string]bool
}

// Unheard: nobody of the Set has said anything of it.
func (s *Set) Unheard() bool { return s.Sections == 0 && len(s.Stores) == 0 }

// Leader of the Set; nil if there is none.
func (s *Set) Leader() *seqpb.StoreStatus {
	for _, n := range s.Stores {
		if n.Role == "leader" {
			return n
		}
	}
	return nil
}

// IsSilent tells of a store that nobody has heard of for long.
func (s *Set) IsSilent(n *seqpb.StoreStatus) bool {
	if s.Silent != nil {
		return s.Silent[n.Id]
	}
	return n.Unreachable || time.Duration(n.LastContactMs)*time.Millisecond >= SilentAfter
}

// Lag is how many entries a store is behind the leader.
func (s *Set) Lag(n *seqpb.StoreStatus) uint64 {
	if l := s.Leader(); l != nil && l.Applied > n.Applied {
		return l.Applied - n.Applied
	}
	return 0
}

// Expired: the lease of an AllocSvr has run out. Without a leader nobody knows.
func (s *Set) Expired(n *seqpb.AllocStatus) bool {
	return s.Leader() != nil && n.LeaseMs <= 0 || n.State == Expired
}

// State of an AllocSvr. Only a leader knows it.
func (s *Set) State(n *seqpb.AllocStatus) string {
	if s.Leader() == nil {
		return Unknown
	}
	return n.State
}

// Problems of a cluster, the worst first.
func Problems(sets []Set, moves []*seqpb.MoveStatus, now time.Time) []Problem {
	found := []Problem{}
	if len(sets) == 0 {
		found = append(found, Problem{Kind: NoSets, Bad: true, What: "The cluster has no Sets", Why: "Start all initial nodes. Separate stores need the bootstrap setting.", Command: startNode})
	}
	for i := range sets {
		found = append(found, sets[i].problems(now)...)
	}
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

// FromRoutes is the status of a Set none of whose stores answers.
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
