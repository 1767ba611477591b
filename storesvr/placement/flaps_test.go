package placement

import (
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// A node fails and rejoins repeatedly for 5 minutes. It must soon stop receiving sections.
func TestRepeatedlyFailingNodeCausesFewSectionMoves(t *testing.T) {
	c := newCluster(1024, 1, 2, 3, 4)
	c.settle(t)
	var flaps Flaps
	start, moves := c.in.Now, 0
	next := terms.SessionID(10)
	flapping := terms.SessionID(4)
	for c.in.Now < start+5*time.Minute {
		c.lose(flapping)
		flaps.Lost("d", c.in.Now)
		for range 2 {
			plan := Plan(c.in)
			moves += len(plan)
			c.begin(plan)
			c.finish()
			c.in.Now += 1500 * time.Millisecond
		}
		flapping, next = next, next+1
		c.join(flapping)
		for range 2 {
			c.session(flapping).HoldOff = flaps.HoldOff("d", c.in.Now)
			plan := Plan(c.in)
			moves += len(plan)
			c.begin(plan)
			c.finish()
			c.in.Now += 1500 * time.Millisecond
		}
	}
	// The node fails 50 times. If it got its 256 sections back each time, there would be about
	// 25,000 moves.
	if most := 1024; moves > most {
		t.Errorf("%d owner changes in 5 minutes of flapping, want at most %d", moves, most)
	}
	if worst := slices.Max(c.moved); worst > 6 {
		t.Errorf("a section moved %d times", worst)
	}
	c.in.Now += holdOffMax
	c.session(flapping).HoldOff = flaps.HoldOff("d", c.in.Now)
	c.settle(t)
	if n := c.owned()[flapping]; n < 200 {
		t.Errorf("the node stays now, but has %d sections", n)
	}
}

func TestRepeatedlyFailingNodeIsAvoidedWithGrowingBackoff(t *testing.T) {
	var f Flaps
	f.Lost("a", time.Hour)
	if f.HoldOff("a", time.Hour) {
		t.Error("held off after a single loss")
	}
	f.Lost("a", time.Hour+time.Minute)
	if at := time.Hour + time.Minute; !f.HoldOff("a", at+holdOffFirst-1) || f.HoldOff("a", at+holdOffFirst) {
		t.Error("held off for another time than the first one")
	}
	for range 100 {
		f.Lost("a", 2*time.Hour)
	}
	if !f.HoldOff("a", 2*time.Hour+holdOffMax-1) || f.HoldOff("a", 2*time.Hour+holdOffMax) {
		t.Error("held off for another time than the longest one")
	}
	f.Lost("a", 2*time.Hour+flapPeriod+1)
	if f.HoldOff("a", 2*time.Hour+flapPeriod+1) {
		t.Error("old losses are not forgotten")
	}
	f.Lost("b", 3*time.Hour)
	if len(f.nodes) != 1 {
		t.Errorf("%d nodes remembered", len(f.nodes))
	}
}
