package logwriter

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const us = time.Microsecond

func TestOverlapRule(t *testing.T) {
	near, even, between, slow := commitPath{400 * us, 100 * us}, commitPath{2000 * us, 2000 * us}, commitPath{2000 * us, 2800 * us}, commitPath{2000 * us, 4000 * us}
	times := func(n int, path commitPath) []commitPath { return slices.Repeat([]commitPath{path}, n) }
	for name, c := range map[string]struct {
		checks   []commitPath
		on       bool
		switches int
	}{
		"nothing is known":                    {times(5, commitPath{}), false, 0},
		"a short distance":                    {times(5, near), false, 0},
		"the least distance":                  {times(5, commitPath{500 * us, 100 * us}), true, 1},
		"as long as the disk":                 {times(5, even), true, 1},
		"slow disks":                          {times(5, slow), false, 0},
		"between the thresholds, from serial": {times(5, between), false, 0},
		"between the thresholds, from on":     {append(times(1, even), times(100, between)...), true, 1},
		"single slow checks":                  {[]commitPath{even, slow, even, slow, between, slow}, true, 1},
		"two slow checks":                     {[]commitPath{even, slow, slow}, false, 2},
		"the distance falls":                  {[]commitPath{even, near}, false, 2},
		"within a minute of leaving":          {append([]commitPath{even, slow, slow}, times(59, even)...), false, 2},
		"a minute after leaving":              {append([]commitPath{even, slow, slow}, times(60, even)...), true, 3},
	} {
		var mode overlapMode
		switches, now := 0, time.Unix(0, 0)
		for _, path := range c.checks {
			now = now.Add(time.Second)
			next := mode.next(now, path)
			if next.on != mode.on {
				switches++
			}
			mode = next
		}
		if mode.on != c.on || switches != c.switches {
			t.Errorf("%s: overlap is %v after %d switches, want %v after %d", name, mode.on, switches, c.on, c.switches)
		}
	}
}

func TestDiskThatOverlapSlowsIsMostlySerial(t *testing.T) {
	var mode overlapMode
	overlapping := 0
	for second := range int64(620) {
		path := commitPath{2000 * us, 1000 * us}
		if mode.on {
			path.write, overlapping = 5000*us, overlapping+1
		}
		mode = mode.next(time.Unix(second, 0), path)
	}
	if overlapping != 20 {
		t.Errorf("commits overlapped for %d of 620 seconds, want 20", overlapping)
	}
}

// measured describes a follower to the leader's Overlap.
type measured struct {
	distance, write time.Duration
	// A follower that is not listed as answering is dead, or is no voter.
	unlisted bool
	// new makes it answer too few heartbeats.
	new bool
}

func TestOverlapJudgesTheNearestMajority(t *testing.T) {
	near, far := measured{distance: 100 * us, write: 1000 * us}, measured{distance: 2000 * us, write: 1000 * us}
	nearButUnlisted, farAndSlow, farAndNew := near, far, far
	nearButUnlisted.unlisted, farAndSlow.write, farAndNew.new = true, 4000*us, true
	for name, c := range map[string]struct {
		voters      int
		followers   []measured
		leaderWrite time.Duration
		want        bool
	}{
		"a sole voter":               {1, []measured{{distance: 2000 * us, unlisted: true}}, 0, false},
		"two voters":                 {2, []measured{far}, 1000 * us, true},
		"both are far":               {3, []measured{far, far}, 1000 * us, true},
		"one is near":                {3, []measured{far, near}, 1000 * us, false},
		"the near one is dead":       {3, []measured{far, nearButUnlisted}, 1000 * us, true},
		"a near non-voter":           {3, []measured{far, far, nearButUnlisted}, 1000 * us, true},
		"none answers":               {3, []measured{nearButUnlisted, nearButUnlisted}, 0, false},
		"too few heartbeats":         {3, []measured{farAndNew, farAndNew}, 1000 * us, false},
		"one of five is near":        {5, []measured{near, far, far, far}, 1000 * us, true},
		"two of five are near":       {5, []measured{near, far, near, far}, 1000 * us, false},
		"the followers' disks":       {3, []measured{farAndSlow, farAndSlow}, 1000 * us, false},
		"one follower's disk":        {3, []measured{{distance: 1900 * us, write: 9000 * us}, far}, 1000 * us, true},
		"the leader's disk":          {3, []measured{far, far}, 4000 * us, false},
		"overloaded on one machine":  {3, []measured{{distance: 100 * us}, {distance: 100 * us}}, 0, false},
		"fast disks at the distance": {3, []measured{{distance: 500 * us}, {distance: 500 * us}}, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := &Writer{Disk: newDisk()}
			w.Overlap.writer = w
			w.Disk.typical.Add(c.leaderWrite)
			var answering []raft.ServerID
			for i, m := range c.followers {
				id := raft.ServerID(rune('b' + i))
				if !m.unlisted {
					answering = append(answering, id)
				}
				w.Followers.update(id, 1, func(p *follower) {
					// All but one heartbeat and one append wait for an overloaded processor.
					p.noteHeartbeat(m.distance)
					for i := 2; i < distanceSamples || i == distanceSamples && !m.new; i++ {
						p.noteHeartbeat(m.distance + 50*time.Millisecond)
					}
					p.acknowledge(1, m.distance+m.write)
					p.acknowledge(2, time.Second)
				})
			}
			peers := func() ([]raft.ServerID, int) { return answering, c.voters }
			if got := w.Overlap.Decide(1, peers); got != c.want || w.Overlap.InEffect(1) != c.want {
				t.Errorf("%s: overlap is %v", name, got)
			}
			if w.Overlap.InEffect(2) || w.Overlap.Decide(2, peers) {
				t.Errorf("%s: a new term does not begin serial", name)
			}
			if time.Sleep(overlapCheckEvery); w.Overlap.Decide(2, peers) {
				t.Errorf("%s: a new term uses the old measurements", name)
			}
		})
	}
}
