package placement

import (
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Only one node at a time may give up sections, so that the receiving node has time to load its new
// keys.
func TestRebalancingMovesKeysFromOneNodeAtATime(t *testing.T) {
	const sections = 900
	c := newCluster(sections, 1, 2)
	c.settle(t)
	for i := range c.in.Sections {
		c.in.Sections[i].Keys = 1000
	}
	c.join(3)
	total := 0
	for c.in.Now += time.Hour; ; c.in.Now += time.Second {
		moves := Plan(c.in)
		c.begin(moves)
		var givers []terms.SessionID
		under := 0
		for i := range c.in.Sections {
			if s := &c.in.Sections[i]; s.Moving {
				under++
				if !slices.Contains(givers, s.Owner) {
					givers = append(givers, s.Owner)
				}
			}
		}
		if under == 0 {
			break
		}
		if len(givers) != 1 {
			t.Fatalf("%v give keys at once", givers)
		}
		total += len(moves)
		c.in.Balancing = true
		// Complete about half of the handovers, and leave the rest in progress.
		for i, left := 0, 1+under/2; i < sections && left > 0; i++ {
			if s := &c.in.Sections[i]; s.Moving {
				s.Owner, s.Moving, s.To, s.MovedAt = s.To, false, 0, c.in.Now
				left--
			}
		}
	}
	for id, n := range c.owned() {
		if n < 290 || n > 310 {
			t.Errorf("session %d has %d of %d sections", id, n, sections)
		}
	}
	if total > 310 {
		t.Errorf("%d moves, 300 are enough", total)
	}
}

func TestSmallLoadImbalanceDoesNotTriggerRebalancing(t *testing.T) {
	c := newCluster(1000, 1, 2)
	c.settle(t)
	for i := range 90 { // the nodes' section counts will differ by 18%, too little to start a rebalance
		if i < 45 && c.in.Sections[2*i].Owner == 1 {
			c.in.Sections[2*i].Owner = 2
		}
	}
	if moves := Plan(c.in); len(moves) != 0 {
		t.Errorf("%d moves for a difference of %v", len(moves), c.owned())
	}
	c.in.Balancing = true
	if moves := Plan(c.in); len(moves) == 0 {
		t.Error("balancing that has begun stopped at the edge")
	}
	c.in.Balancing, c.in.Force = false, true
	if moves := Plan(c.in); len(moves) == 0 {
		t.Error("an operator's rebalance did nothing")
	}
}

func TestBusyNodeIsRebalancedWithFewMoves(t *testing.T) {
	c := newCluster(100, 1, 2)
	c.settle(t)
	for i := range c.in.Sections {
		if s := &c.in.Sections[i]; s.Owner == 1 {
			s.Rate, s.Keys = 10_000, 20_000
		}
	}
	moved := c.settle(t)
	if moved == 0 || moved > 26 {
		t.Errorf("%d moves, want at most half of the 50 busy sections", moved)
	}
	load := c.load()
	if hi, lo := max(load[1], load[2]), min(load[1], load[2]); (hi-lo)/((hi+lo)/2) > 0.20 {
		t.Errorf("loads are still %v", load)
	}
}

func TestSingleHotSectionDoesNotMoveBackAndForth(t *testing.T) {
	c := newCluster(64, 1, 2)
	c.settle(t)
	c.in.Sections[5].Rate = 1e7
	c.settle(t)
	c.in.Now += time.Hour
	if moved := c.settle(t); moved != 0 || c.moved[5] > 2 {
		t.Errorf("%d moves once settled; the hot section moved %d times", moved, c.moved[5])
	}
}

func TestRebalancingSkipsRecentlyMovedSections(t *testing.T) {
	c := newCluster(100, 1)
	c.settle(t)
	c.join(2)
	for i := range c.in.Sections {
		c.in.Sections[i].MovedAt, c.in.Sections[i].Keys = c.in.Now-time.Second, 1
	}
	if moves := Plan(c.in); len(moves) != 0 {
		t.Errorf("%d moves of sections that have just moved", len(moves))
	}
	c.in.Now += defaultCoolDown
	if moves := Plan(c.in); len(moves) == 0 {
		t.Error("no moves after the cool-down")
	}
}

func (c *cluster) loadFirstSections(sections int) {
	for i := range c.in.Sections[:sections] {
		c.in.Sections[i].Keys, c.in.Sections[i].Rate = 256, 300
	}
}

// A new cluster has keys only in its first sections. Those must be spread evenly whether nodes join
// together or one by one.
func TestAdjacentSectionsAreSpreadAcrossNodes(t *testing.T) {
	for nodes := 2; nodes <= 5; nodes++ {
		for _, together := range []bool{true, false} {
			c := newCluster(1024)
			for id := 1; id <= nodes; id++ {
				c.join(terms.SessionID(id))
				if !together {
					c.settle(t)
				}
			}
			c.settle(t)
			for _, used := range []int{40, 400} {
				got := map[terms.SessionID]int{}
				for _, s := range c.in.Sections[:used] {
					got[s.Owner]++
				}
				for id, n := range got {
					if share := float64(n*nodes) / float64(used); len(got) < nodes || share < 0.7 || share > 1.4 {
						t.Errorf("%d nodes, together %v: session %d has %d of the first %d sections", nodes, together, id, n, used)
					}
				}
			}
		}
	}
}

func TestEvenLoadDoesNotTriggerRebalancing(t *testing.T) {
	for _, used := range []int{1, 2, 3, 5, 40, 391, 1024} {
		for nodes := 1; nodes <= 4; nodes++ {
			c := newCluster(1024)
			for id := 1; id <= nodes; id++ {
				c.join(terms.SessionID(id))
				c.settle(t)
			}
			c.in.Now += time.Hour
			c.loadFirstSections(used)
			if moved := c.settle(t); moved > 0 {
				t.Errorf("%d nodes, %d sections in use: %d sections moved", nodes, used, moved)
			}
		}
	}
}

func TestRebalancingWaitsUntilLoadImbalancePersists(t *testing.T) {
	c := newCluster(100, 1, 2)
	c.settle(t)
	for i := range c.in.Sections {
		if s := &c.in.Sections[i]; s.Owner == 1 {
			s.Rate, s.Keys = 10_000, 1000
		}
	}
	if !Uneven(c.in) {
		t.Fatal("the load is not uneven")
	}
	c.in.UnevenFor = 29 * time.Second
	if moves := Plan(c.in); len(moves) > 0 {
		t.Errorf("%d warm sections move for what may be a burst", len(moves))
	}
	c.in.UnevenFor = 30 * time.Second
	if moves := Plan(c.in); len(moves) == 0 {
		t.Error("nothing moves though the difference has lasted")
	}
	c.in.UnevenFor = 0
	c.join(3)
	if moves := Plan(c.in); len(moves) == 0 {
		t.Error("a node that has come waits for its share")
	}
}

func TestRestartedNodesReceiveFairShareOfSectionsAndLoad(t *testing.T) {
	for _, rate := range []float64{50, 5000} {
		c := newCluster(1024, 1, 2, 3)
		c.settle(t)
		for i := range 30 {
			c.in.Sections[i*35].Keys, c.in.Sections[i*35].Rate = 1, rate
		}
		for id := terms.SessionID(4); id <= 6; id++ {
			c.lose(id - 3)
			c.settle(t)
			c.join(id)
			c.settle(t)
			if owned := c.owned(); owned[id] < 1024/4 {
				t.Errorf("rate %v: sections after session %d joined: %v", rate, id, owned)
			}
		}
		c.in.Now += defaultCoolDown
		if c.settle(t); Uneven(c.in) {
			t.Errorf("rate %v: loads after the cool-down: %v", rate, c.load())
		}
	}
}
