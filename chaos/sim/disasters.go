package sim

import (
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file has the faults that hit several machines at once. The cluster cannot recover from all
// of them by itself: after data is lost or rolled back, a Set must not serve until an operator has
// followed docs/operate/recovery.md. The simulator performs those steps and continues the run.

// injectStaleArena restarts an AllocSvr from an old copy of its shared memory. The leader detects
// this from the node's earlier heartbeats. A new leader could not, so the stores get no faults
// meanwhile.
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
	return x.during(history.Fault{Name: "stale-arena", Node: id, Losses: 1}, busy, func() {
		x.sleep(x.c.opt.TTL) // wait for a session with the current leader
		copied := x.c.copyArena(id)
		if !x.sleep(age) {
			return // The run is ending. Nothing can detect a copy that is younger than the last heartbeat.
		}
		x.c.crashAlloc(id, false)
		x.sleep(down)
		x.c.replaceArena(id, copied, reboot)
		x.c.startAlloc(id)
		x.sleep(x.c.opt.TTL)
	})
}

// injectLoseAllocs crashes all AllocSvrs of a Set at once, with or without losing their arenas.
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

// injectLoseDisks replaces the disks of some of a Set's stores with empty disks or old copies.
// Sometimes it also clears their peer lists, so that each starts a separate cluster. A minority of
// stores can catch up from the others. If a majority is affected, the original disks are put back
// later.
func injectLoseDisks(x *nemesis) bool {
	set := x.set()
	first, n := x.r.Below(x.c.opt.Stores), 1+x.r.Below(x.c.opt.Stores-1)
	old, alone := x.r.Chance(0.4), x.r.Chance(0.3)
	age, d := x.r.Between(time.Second, 10*time.Second), x.r.Between(time.Second, 6*time.Second)
	// Keep other faults away from the AllocSvrs. This fault can split the stores into separate Raft
	// groups, and a restarted AllocSvr could join the wrong one.
	busy := slices.Concat(set.machines, set.allocs)
	if !x.awaitQuiet(busy) {
		return false
	}
	members := x.c.members(set)
	lost := slices.Concat(members, members)[first : first+n]
	minority := n <= (len(members)-1)/2
	return x.during(history.Fault{Name: "lose-disks", Node: lost[0], Losses: len(set.allocs)}, busy, func() {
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
}

// injectOldStores restarts all stores of a Set from old copies of their disks. If the Set detects
// this and stops serving, the simulator performs the operator's recovery.
func injectOldStores(x *nemesis) bool {
	set := x.set()
	age := x.r.Between(2*time.Second, 20*time.Second)
	busy := slices.Concat(set.machines, set.allocs)
	if !x.awaitQuiet(busy) {
		return false
	}
	members := x.c.members(set)
	return x.during(history.Fault{Name: "old-stores", Losses: len(set.allocs)}, busy, func() {
		put := x.c.copyDrives(members)
		index := x.c.owners.index(set.name)
		x.sleep(age)
		x.c.restartOn(members, put, false)
		x.c.owners.rewound(set.name, index)
		x.c.reopen(set)
	})
}

// powerLossDrive is a disk that keeps only synced data when the power fails.
type powerLossDrive interface {
	drive
	// cut simulates a power failure. Afterward, left returns a disk with the data that survived.
	cut()
	left() drive
}

// injectPowerCut cuts the power to all stores of a Set at once. Everything they acknowledged must
// be on their disks.
func injectPowerCut(x *nemesis) bool {
	set, down := x.set(), x.r.Between(100*time.Millisecond, 2*time.Second)
	if !x.awaitQuiet(set.machines) {
		return false
	}
	members := x.c.members(set)
	var disks []powerLossDrive
	for _, id := range members {
		if d, ok := x.c.stores[id].disk.(powerLossDrive); ok {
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

// injectRot flips a bit in a file of a stopped store. Either the flip has no effect, or the store
// fails at startup or when it reads the page, and its disk is replaced.
func injectRot(x *nemesis) bool {
	names := []string{format.StateFile, format.RaftFile, format.WALFile}
	file, at, bit, leader := names[x.r.Below(len(names))], x.r.Within(0, 1), x.r.Below(8), x.r.Chance(0.5)
	id, ok := x.store(leader)
	if !ok || x.c.opt.Files == "" {
		return false
	}
	return x.during(history.Fault{Name: "rot", Node: id}, []string{id}, func() {
		x.c.crashStore(id, false)
		d := x.c.swapDisk(id, nil).(fileDrive)
		x.c.swapDisk(id, d)
		d.flip(file, at, bit)
		if err := x.c.tryStore(id); err == nil {
			select {
			case err := <-x.c.stores[id].node.Failed():
				x.c.events.Tell("%s has failed: %v", id, err)
			case <-time.After(2 * time.Second):
				return
			}
		}
		x.c.crashStore(id, false)
		x.c.swapDisk(id, x.c.newDrive())
		x.c.startStore(id)
		x.awaitJoined([]string{id})
	})
}

// awaitJoined waits until stores with empty or stale disks have caught up.
func (x *nemesis) awaitJoined(ids []string) {
	x.sleep(time.Second) // give the stores time to detect that their disks are outdated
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

// swapTime is how long stores stay down for a disk swap, so that their old messages leave the
// network.
const swapTime = 1500 * time.Millisecond

// restartOn crashes stores, restarts them on the given disks, and returns their previous disks. If
// the alone parameter is true, each store is configured with no peers.
func (c *Cluster) restartOn(ids []string, put map[string]drive, alone bool) (last map[string]drive) {
	last = map[string]drive{}
	for _, id := range ids {
		c.crashStore(id, false)
	}
	time.Sleep(swapTime)
	for _, id := range ids {
		last[id] = c.swapDisk(id, put[id])
		c.mu.Lock()
		c.stores[id].standalone = alone
		c.mu.Unlock()
	}
	for _, id := range ids {
		c.startStore(id)
	}
	return last
}

// reopen performs the operator's recovery if a Set has stopped serving because of data loss. It
// advances all counters past the issued numbers, and makes the Set serve again.
func (c *Cluster) reopen(set *simSet) {
	closed := func(st *state.State) bool { return st.Meta.Closed != "" }
	opened := func(st *state.State) bool { return !closed(st) } // an earlier attempt may have succeeded although its reply was lost
	if !c.await(set, 3*c.opt.TTL, closed) {
		return
	}
	// Wait for the AllocSvrs' leases to expire, so that none can still issue numbers.
	time.Sleep(2 * c.opt.TTL)
	// Recovery adds this margin to every counter. A margin of 0 could let numbers be issued twice.
	margin := c.issuedBeyond(set) + 1
	c.noteRestore(set)
	end := c.recorder.Fault(history.Fault{Name: "reopen", Margin: int64(margin), Losses: 1})
	defer end()
	done := c.insistAt(set, func(ctx context.Context, leader network.Conn) bool {
		return accepted(network.Call(ctx, leader, "ReopenSet", seqpb.Admin.ReopenSet, &seqpb.ReopenSetRequest{Margin: uint64(margin)})) || c.await(set, time.Second, opened)
	})
	if !done {
		c.monitor.violation("set %s cannot be reopened", set.name)
	}
}

// noteRestore allows a Set's counters to jump by a margin; see expectNoJumps.
func (c *Cluster) noteRestore(set *simSet) {
	c.mu.Lock()
	defer c.mu.Unlock()
	set.restored = true
}

func (c *Cluster) await(set *simSet, patience time.Duration, is func(*state.State) bool) (found bool) {
	for end := time.Now().Add(patience); !found && time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		c.inspect(set, func(st *state.State) { found = is(st) })
	}
	return found
}

// inspect calls f with the state of a Set's leader. It returns false if there is no leader.
func (c *Cluster) inspect(set *simSet, f func(*state.State)) bool {
	l := c.leaderOf(set)
	if l == "" {
		return false
	}
	c.mu.Lock()
	node := c.stores[l].node
	c.mu.Unlock()
	return node != nil && node.Inspect(func(_ uint64, st *state.State) { f(st) }) == nil
}

// lastSeen returns each key's last issued or read number.
func (c *Cluster) lastSeen() map[terms.Key]terms.Seq {
	last := c.monitor.last()
	// A read can show a number that no AllocSvr has sent, such as one of an exact allocation whose call
	// had timed out.
	ops := c.recorder.History().Ops
	for i := range ops {
		if o := &ops[i]; o.Kind == history.Current && o.Outcome == history.OK {
			if k, err := parseKey(o.Key); err == nil {
				last[k] = max(last[k], terms.Seq(o.Value))
			}
		}
	}
	return last
}

// issuedBeyond returns the largest amount by which a key's last issued or read number exceeds the
// limit that the stores hold for that key.
func (c *Cluster) issuedBeyond(set *simSet) (most terms.Seq) {
	last := c.lastSeen()
	compare := func(st *state.State) {
		for k, n := range last {
			knows := st.Meta.UntouchedUnlessExempt(k.Space)
			if rec, ok := st.Keys.Get(k); ok {
				rec, _ = st.Granted(k, rec, nil)
				knows = st.Meta.MostIssued(rec)
			}
			if n > knows {
				most = max(most, n-knows)
			}
		}
	}
	for !c.inspect(set, compare) {
		time.Sleep(20 * time.Millisecond)
	}
	return most
}
