package sim

import (
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Faults of several machines at once. No protocol heals all of them by itself: where data
// is gone or old nobody may be served, until the operator has done what
// docs/operate/recovery.md says. That is done here, and the run goes on.

// An old copy of an AllocSvr's shared memory is put back, some after a reboot. It is found
// out by whoever remembers more: the leader that heard the last heartbeats, so it must live.
func injectStaleArena(x *nemesis) bool {
	age, down := x.r.Between(x.c.opt.TTL, 2*x.c.opt.TTL), x.r.Between(10*time.Millisecond, time.Second)
	reboot := x.r.Chance(0.4)
	id, ok := x.alloc()
	if !ok {
		return false
	}
	busy := append(slices.Clone(x.c.setOf(id).machines), id, "weather")
	if !x.awaitQuiet(busy) || !slices.Contains(x.c.runningAllocs(), id) {
		return false
	}
	end := x.begin(history.Fault{Name: "stale-arena", Node: id, Losses: 1}, busy...)
	x.wg.Go(func() {
		defer end()
		x.sleep(x.c.opt.TTL) // until it has a session with the present leader
		copied := x.c.copyArena(id)
		x.sleep(age)
		x.c.crashAlloc(id, false)
		x.sleep(down)
		x.c.replaceArena(id, copied, reboot)
		x.c.startAlloc(id)
		x.sleep(x.c.opt.TTL)
	})
	return true
}

// Every AllocSvr of a Set goes down at once, with its arena or without.
func injectLoseAllocs(x *nemesis) bool {
	set, down, lose := x.set(), x.r.Between(10*time.Millisecond, 4*time.Second), x.r.Chance(0.5)
	if !x.awaitQuiet(set.allocs) {
		return false
	}
	all := x.c.runningOf(set)
	if len(all) == 0 {
		return false
	}
	end := x.begin(history.Fault{Name: "lose-allocs", Losses: len(all)}, all...)
	for _, id := range all {
		x.c.crashAlloc(id, lose)
	}
	x.later(down, func() {
		for _, id := range all {
			x.c.startAlloc(id)
		}
		end()
	})
	return true
}

// Any of a Set's disks but not all are empty at once, or old copies of themselves. Some
// are started with peers that name nobody else, so that each founds a Set of its own.
// What a majority has lost only its last disks can bring back; a minority is refilled.
func injectLoseDisks(x *nemesis) bool {
	set := x.set()
	first, n := x.r.Below(x.c.opt.Stores), 1+x.r.Below(x.c.opt.Stores-1)
	old, alone := x.r.Chance(0.4), x.r.Chance(0.3)
	age, d := x.r.Between(time.Second, 10*time.Second), x.r.Between(time.Second, 6*time.Second)
	// Whoever begins to serve now knows of no founding, and cannot tell the right one.
	busy := slices.Concat(set.machines, set.allocs)
	if !x.awaitQuiet(busy) {
		return false
	}
	members := x.c.members(set)
	lost := slices.Concat(members, members)[first : first+n]
	minority := n <= (len(members)-1)/2
	end := x.begin(history.Fault{Name: "lose-disks", Node: lost[0], Losses: len(set.allocs)}, busy...)
	x.wg.Go(func() {
		defer end()
		put := x.c.emptyDrives(lost)
		if old {
			put = x.c.copyDrives(lost)
			x.sleep(age)
		}
		last := x.c.restartOn(lost, put, alone && !old)
		if minority && (old || !alone) {
			x.awaitJoined(lost)
			return
		}
		x.sleep(d)
		if minority {
			last = x.c.emptyDrives(lost)
		}
		x.c.restartOn(lost, last, false)
		x.awaitJoined(lost)
	})
	return true
}

// All stores of a Set are put back as they were a while ago. Only the AllocSvrs know
// better: the Set closes, and is reopened above all that was issued.
func injectOldStores(x *nemesis) bool {
	set := x.set()
	age := x.r.Between(2*time.Second, 20*time.Second)
	busy := slices.Concat(set.machines, set.allocs)
	if !x.awaitQuiet(busy) {
		return false
	}
	members := x.c.members(set)
	end := x.begin(history.Fault{Name: "old-stores", Losses: len(set.allocs)}, busy...)
	x.wg.Go(func() {
		defer end()
		put := x.c.copyDrives(members)
		index := x.c.owners.index(set.name)
		x.sleep(age)
		x.c.restartOn(members, put, false)
		x.c.owners.rewound(set.name, index)
		x.c.reopen(set)
	})
	return true
}

// powered is a disk that keeps what was synced, and nothing else, when the power fails.
type powered interface {
	drive
	// cut is when it fails, left what the disk has from then on.
	cut()
	left() drive
}

// All stores of a Set lose their power at once: what they have acknowledged must be on
// their disks.
func injectPowerCut(x *nemesis) bool {
	set, down := x.set(), x.r.Between(100*time.Millisecond, 2*time.Second)
	if !x.awaitQuiet(set.machines) {
		return false
	}
	members := x.c.members(set)
	var disks []powered
	for _, id := range members {
		if d, ok := x.c.stores[id].disk.(powered); ok {
			disks = append(disks, d)
		}
	}
	if len(disks) < len(members) {
		return false
	}
	end := x.begin(history.Fault{Name: "power-cut"}, set.machines...)
	for _, d := range disks {
		d.cut()
	}
	for i, id := range members {
		x.c.crashStore(id, false)
		x.c.swapDisk(id, disks[i].left())
	}
	x.later(down, func() {
		for _, id := range members {
			x.c.startStore(id)
		}
		end()
	})
	return true
}

// A bit flips in a file of a stopped store. Either that has no effect, or the store says so,
// at its start or when it reads the page, and its disk is replaced.
func injectRot(x *nemesis) bool {
	file, at, bit, leader := []string{files.StateFile, files.RaftFile}[x.r.Below(2)], x.r.Within(0, 1), x.r.Below(8), x.r.Chance(0.5)
	id, ok := x.store(leader)
	if !ok || x.c.opt.Files == "" {
		return false
	}
	end := x.begin(history.Fault{Name: "rot", Node: id}, id)
	x.wg.Go(func() {
		defer end()
		x.c.crashStore(id, false)
		d := x.c.swapDisk(id, nil).(fileDrive)
		x.c.swapDisk(id, d)
		d.flip(file, at, bit)
		if err := x.c.tryStore(id); err == nil {
			t := time.NewTimer(2 * time.Second)
			defer t.Stop()
			select {
			case err := <-x.c.stores[id].node.Failed():
				x.c.events.Tell("%s has failed: %v", id, err)
			case <-t.C:
				return
			}
		}
		x.c.crashStore(id, false)
		x.c.swapDisk(id, x.c.newDrive())
		x.c.startStore(id)
		x.awaitJoined([]string{id})
	})
	return true
}

// awaitJoined waits until stores whose disks are empty or old have caught up.
func (x *nemesis) awaitJoined(ids []string) {
	x.sleep(time.Second) // until those with old copies have been told
	for _, id := range ids {
		for !x.c.joined(id) && x.sleep(50*time.Millisecond) {
		}
	}
}

func (c *Cluster) emptyDrives(ids []string) map[string]drive {
	all := map[string]drive{}
	for _, id := range ids {
		all[id] = c.newDrive()
	}
	return all
}

// copyDrives copies the disks of stores while they are stopped.
func (c *Cluster) copyDrives(ids []string) map[string]drive {
	all := map[string]drive{}
	for _, id := range ids {
		c.crashStore(id, false)
	}
	for _, id := range ids {
		d := c.swapDisk(id, nil)
		all[id] = d.copied()
		c.swapDisk(id, d)
	}
	for _, id := range ids {
		c.startStore(id)
	}
	return all
}

// swapTime is the least that it takes to put other disks into machines. Nothing that the
// last processes sent is on its way any more.
const swapTime = 1500 * time.Millisecond

// restartOn crashes stores and starts them on other disks, and gives the last ones.
// alone: their configuration names no other store.
func (c *Cluster) restartOn(ids []string, put map[string]drive, alone bool) (last map[string]drive) {
	last = map[string]drive{}
	for _, id := range ids {
		c.crashStore(id, false)
	}
	time.Sleep(swapTime)
	for _, id := range ids {
		last[id] = c.swapDisk(id, put[id])
		c.mu.Lock()
		c.stores[id].astray = alone
		c.mu.Unlock()
	}
	for _, id := range ids {
		c.startStore(id)
	}
	return last
}

// reopen has a Set served again that has closed, above all that was issued. One that does
// not close knows all that matters.
func (c *Cluster) reopen(set *simSet) {
	closed := func(st *state.State) bool { return st.Meta.Closed != "" }
	opened := func(st *state.State) bool { return !closed(st) } // also by a try whose answer was lost
	if !c.await(set, 3*c.opt.TTL, closed) {
		return
	}
	// No lease is out any more, and none is given.
	time.Sleep(2 * c.opt.TTL)
	// One more than that: a margin of 0 would raise nothing, and a key could go on below a
	// bound up to which its last owner has issued.
	margin := c.issuedBeyond(set) + 1
	end := c.recorder.Fault(history.Fault{Name: "reopen", Raised: int64(margin), Losses: 1})
	defer end()
	for range operatorTries {
		done := false
		c.operateAt(set, nil, func(ctx context.Context, addr string, op *network.Process) bool {
			rep, err := network.AdminConn(c.net.Dial(op, addr)).ReopenSet(ctx, &seqpb.ReopenSetRequest{Margin: uint64(margin)})
			done = err == nil && !refused(rep.Refusal) || c.await(set, time.Second, opened)
			return done
		})
		if done {
			return
		}
	}
	c.monitor.violation("set %s cannot be reopened", set.name)
}

// await waits until the state of whoever leads a Set is as wanted.
func (c *Cluster) await(set *simSet, patience time.Duration, is func(*state.State) bool) (found bool) {
	for end := time.Now().Add(patience); !found && time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		c.look(set, func(st *state.State) { found = is(st) })
	}
	return found
}

// look shows the state of whoever leads a Set; false if nobody does.
func (c *Cluster) look(set *simSet, f func(*state.State)) bool {
	l := c.leaderOf(set)
	if l == "" {
		return false
	}
	c.mu.Lock()
	node := c.stores[l].node
	c.mu.Unlock()
	return node != nil && node.Inspect(func(_ uint64, st *state.State) { f(st) }) == nil
}

// issuedBeyond is by how much the last number of any key is above what its Set knows.
func (c *Cluster) issuedBeyond(set *simSet) (most terms.Seq) {
	last := c.monitor.last()
	compare := func(st *state.State) {
		for k, n := range last {
			knows := st.Meta.Untouched
			if rec, ok := st.Keys.Get(k); ok {
				knows = st.Meta.MostIssued(rec)
			}
			if n > knows {
				most = max(most, n-knows)
			}
		}
	}
	for !c.look(set, compare) {
		time.Sleep(20 * time.Millisecond) // until there is a leader
	}
	return most
}
