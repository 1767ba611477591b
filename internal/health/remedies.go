package health

import (
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	startNode   = "systemctl start seqsvr # or seqsvr run --config seqsvr.yaml"
	restartNode = "systemctl restart seqsvr"
)

// combined reports whether a node is a seqsvr run process, whose store and AllocSvr share a name.
func (s *Set) combined(node string) bool {
	return slices.Contains(s.allocNames(), node) &&
		slices.ContainsFunc(s.Stores, func(n *seqpb.StoreStatus) bool { return n.Id == node })
}

func (s *Set) allocNames() (names []string) {
	for _, n := range s.Allocs {
		names = append(names, n.Id)
	}
	for _, n := range s.Lost {
		names = append(names, n.Id)
	}
	return names
}

// startCommand returns the shell command that starts a stopped node. It infers from the running
// nodes whether the cluster uses the combined seqsvr binary or the given separate binary.
func (s *Set) startCommand(program string) string {
	allocs := s.allocNames()
	storesNamed := slices.ContainsFunc(s.Stores, func(n *seqpb.StoreStatus) bool { return n.Id != n.Addr })
	switch {
	case slices.ContainsFunc(allocs, s.combined):
		return startNode
	case len(allocs) > 0 && storesNamed:
		return startTier(program)
	}
	return startNode + "; with separate tiers: " + program
}

func startTier(program string) string { return fmt.Sprintf("%s --config %[1]s.yaml", program) }

// restartCommand returns the shell command that restarts an AllocSvr or a combined node.
func (s *Set) restartCommand(node string) string {
	if s.combined(node) {
		return restartNode + " # on " + node + ", or restart its container"
	}
	return "seqctl restart " + node
}
