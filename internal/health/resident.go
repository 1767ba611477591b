package health

import (
	"slices"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	residentEvicting Kind = "resident_evicting"
	arenaNoSpare     Kind = "arena_no_spare"
)

const enlargeArenas = "Increase arena_max_mb and restart the nodes in turn, or add a node. If most keys are never used again, set resident=false in space_settings."

func (s *inspection) checkResidentSpaces() {
	// A node that has not reported to this leader yet says nothing about its spaces.
	known := slices.DeleteFunc(slices.Clone(s.Allocs), func(n *seqpb.AllocStatus) bool { return n.Report.GetArenaCapacityBytes() == 0 })
	for _, n := range known {
		for _, sp := range n.Steps {
			if sp.Evicting {
				s.add(Problem{
					Kind: residentEvicting, Node: n.Id, Command: s.restartCommand(n.Id),
					Why: "Its arena is too small, so those keys cost two store writes when they are used. " + enlargeArenas,
				}, "%s evicts keys of the resident space %s", n.Id, sp.Space)
			}
		}
	}
	if len(known) == len(s.Allocs) && s.Moving == 0 { // A moving section is in two arenas.
		s.checkSpareRoom()
	}
}

// checkSpareRoom reports if the resident keys need all arenas. Sections are spread evenly, so the
// smallest arena decides.
func (s *inspection) checkSpareRoom() {
	var total int64
	var capacities []int64
	for _, n := range s.Allocs {
		total += n.Report.ArenaResidentBytes
		capacities = append(capacities, n.Report.ArenaCapacityBytes)
	}
	// While a node is out, the spare room is in use, as intended.
	nodeOut := len(s.Lost) > 0 || slices.ContainsFunc(s.Stores, s.IsSilent) ||
		slices.ContainsFunc(s.Allocs, func(n *seqpb.AllocStatus) bool { return n.State != "serving" })
	if nodeOut || len(capacities) < 2 {
		return
	}
	if need, have := total/int64(len(capacities)-1), slices.Min(capacities); need > have {
		s.add(Problem{
			Kind: arenaNoSpare, Command: "seqctl nodes",
			Why: "If one stops or is lost, the keys that do not fit wait for the stores when they are used. " + enlargeArenas,
		}, "Set %s: the other arenas cannot hold a node's resident keys: each would need %d MB, and the smallest has room for %d", s.Name, need>>20+1, have>>20)
	}
}
