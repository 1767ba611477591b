package sim

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/random"
)

// Faults holds the relative weight of each kind of fault, by name.
type Faults map[string]int

// AllFaults returns the fault weights of a random run with one Set.
func AllFaults() Faults {
	f := Faults{}
	for name, a := range actions {
		if !a.sets {
			f[name] = a.weight
		}
	}
	return f
}

// withMoves adds the faults that need several Sets, and removes those that need a single Set.
func withMoves(f Faults) Faults {
	for name, a := range actions {
		if a.sets {
			f[name] = a.weight
		}
		if a.alone {
			delete(f, name)
		}
	}
	return f
}

// LosslessFaults returns the faults that must not skip any number in a run with Options.Lossless.
// They are planned operations, crashes with an immediate restart, and elections.
func LosslessFaults() Faults {
	return Faults{
		"kill-alloc": 8, "flap": 1, "kill-leader": 4, "kill-store": 2, "partition-clients": 2,
		"drain": 6, "scale-out": 4, "scale-in": 4, "restart-alloc": 6, "rolling-restart": 1, "clock-drift": 1,
	}
}

// PlannedFaults returns the weights of maintenance operations, such as drains and restarts.
func PlannedFaults() Faults {
	return Faults{"drain": 4, "scale-out": 3, "scale-in": 3, "restart-alloc": 4, "rolling-restart": 2}
}

// action is one kind of fault. Its inject function picks a target, starts the fault, and schedules
// its end with nemesis.later. It returns false if there is no suitable target.
type action struct {
	weight int
	// A fault may require several Sets (sets) or exactly one Set (alone).
	sets, alone bool
	inject      func(*nemesis) bool
}

// nemesis injects faults. It draws all its choices from one source in one goroutine, so the fault
// schedule depends only on the seed.
type nemesis struct {
	c    *Cluster
	r    random.Source
	stop chan struct{}
	end  time.Time
	wg   sync.WaitGroup

	mu     sync.Mutex
	counts map[string]int
	// The busy map holds the hosts that have an active fault.
	busy map[string]bool
}

func newNemesis(c *Cluster, seed uint64) *nemesis {
	return &nemesis{
		c: c, r: random.New(seed, random.Hash("nemesis"), 0), stop: make(chan struct{}),
		counts: map[string]int{}, busy: map[string]bool{},
	}
}

func (x *nemesis) run(mix Faults, duration, gapMin, gapMax time.Duration) {
	names, total := slices.Sorted(maps.Keys(mix)), 0
	for _, weight := range mix {
		total += weight
	}
	x.end = time.Now().Add(duration)
	for total > 0 && time.Now().Before(x.end) {
		if !x.sleep(x.r.Between(gapMin, gapMax)) {
			break
		}
		pick := x.r.Below(total)
		for _, name := range names {
			if pick -= mix[name]; pick < 0 {
				if actions[name].inject(x) {
					x.mu.Lock()
					x.counts[name]++
					x.mu.Unlock()
				}
				break
			}
		}
	}
	close(x.stop)
	x.wg.Wait()
}

func (x *nemesis) sleep(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-x.c.monitor.failed:
		return false
	case <-x.stop:
		return false
	}
}

// The later method schedules f, the function that ends a fault. It runs f after the duration d, or
// as soon as fault injection stops.
func (x *nemesis) later(d time.Duration, f func()) {
	x.wg.Go(func() {
		x.sleep(d)
		f()
	})
}

// begin records a fault and marks its hosts busy until the returned function is called.
func (x *nemesis) begin(f history.Fault, hosts ...string) (end func()) {
	x.mu.Lock()
	for _, h := range hosts {
		x.busy[h] = true
	}
	x.mu.Unlock()
	healed := func() {}
	if f.Losses > 0 && !x.c.opt.Lossless {
		healed = x.c.owners.beginFault(append(hosts, f.Node))
	}
	f.Losses = 0
	f.Planned = x.c.opt.Planned
	x.c.events.Tell("FAULT       %s %s", f.Name, f.Node)
	over := x.c.recorder.Fault(f)
	if losesData[f.Name] {
		x.c.dataLossesBegun.Add(1)
	}
	return func() {
		if losesData[f.Name] {
			x.c.dataLossesEnded.Add(1)
		}
		x.c.events.Tell("FAULT ENDS  %s %s", f.Name, f.Node)
		over()
		healed()
		x.mu.Lock()
		for _, h := range hosts {
			delete(x.busy, h)
		}
		x.mu.Unlock()
	}
}

// during begins a fault, plays it in the background, and then ends it. It returns true, as an action does that has
// found its target.
func (x *nemesis) during(f history.Fault, hosts []string, play func()) bool {
	end := x.begin(f, hosts...)
	x.wg.Go(func() {
		defer end()
		play()
	})
	return true
}

// The idle method picks a random host that has no active fault.
func (x *nemesis) idle(hosts []string) (string, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	free := slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return x.busy[h] })
	n := x.r.Below(max(len(free), 1)) // always consume a random value, to keep runs reproducible
	if len(free) == 0 {
		return "", false
	}
	return free[n], true
}

// The quiet method reports whether none of the hosts has an active fault.
func (x *nemesis) quiet(hosts []string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return !slices.ContainsFunc(hosts, func(h string) bool { return x.busy[h] })
}

// awaitQuiet pauses injection until none of the hosts has an active fault. Without the pause, a
// fault that needs many hosts would rarely find them all free.
func (x *nemesis) awaitQuiet(hosts []string) bool {
	for !x.quiet(hosts) {
		if time.Now().After(x.end) || !x.sleep(50*time.Millisecond) {
			return false
		}
	}
	return true
}

func (x *nemesis) alloc() (string, bool) { return x.idle(x.c.runningAllocs()) }

func (x *nemesis) set() *simSet {
	if len(x.c.sets) == 1 {
		return x.c.sets[0]
	}
	return x.c.sets[x.r.Below(len(x.c.sets))]
}

// The store method picks a random store, or the leader if requested. To preserve the quorum, it
// fails if any store of the same Set has an active fault.
func (x *nemesis) store(leader bool) (string, bool) {
	set := x.set()
	members := x.c.members(set)
	n := x.r.Below(len(members))
	if !x.quiet(set.machines) {
		return "", false
	}
	if leader {
		l := x.c.leaderOf(set)
		return l, l != ""
	}
	return members[n], true
}
