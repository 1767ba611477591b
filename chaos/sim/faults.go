package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
)

var actions = map[string]action{
	"kill-alloc": {weight: 16, inject: func(x *nemesis) bool {
		down := x.r.Between(10*time.Millisecond, 800*time.Millisecond)
		if !x.c.opt.Lossless && x.r.Chance(0.2) { // stay down past the lease, so the sections are reassigned
			down = x.r.Between(time.Second, 5*time.Second)
		}
		return x.crashAlloc("kill-alloc", down, false)
	}},
	"lose-alloc": {weight: 10, inject: func(x *nemesis) bool {
		return x.crashAlloc("lose-alloc", x.r.Between(10*time.Millisecond, 4*time.Second), true)
	}},
	"stale-arena": {weight: 3, inject: injectStaleArena},
	// A bit of the shared memory flips while the process is down.
	"flipped-bit": {weight: 3, inject: func(x *nemesis) bool {
		at, bit, down := x.r.Within(0, 1), x.r.Below(64), x.r.Between(10*time.Millisecond, time.Second)
		id, ok := x.alloc()
		if !ok {
			return false
		}
		end := x.begin(history.Fault{Name: "flipped-bit", Node: id, Losses: 1}, id)
		x.c.crashAlloc(id, false)
		x.later(down, func() {
			x.c.flipBit(id, at, bit)
			x.c.startAlloc(id)
			end()
		})
		return true
	}},
	"pause-alloc": {weight: 12, inject: func(x *nemesis) bool {
		d := x.r.Between(x.c.opt.TTL/2, 3*x.c.opt.TTL)
		id, ok := x.alloc()
		if ok {
			x.pauseHost("pause-alloc", id, d)
		}
		return ok
	}},
	"kill-leader": {weight: 12, inject: func(x *nemesis) bool {
		return x.crashStore("kill-leader", true)
	}},
	"kill-store": {weight: 3, inject: func(x *nemesis) bool {
		return x.crashStore("kill-store", false)
	}},
	// A store restarts with an empty disk. It must not vote for a candidate that lacks entries
	// which the store acknowledged before it was wiped.
	"wipe-store": {weight: 2, inject: func(x *nemesis) bool {
		down, leader := x.r.Between(50*time.Millisecond, 2*time.Second), x.r.Chance(0.3)
		id, ok := x.store(leader)
		if !ok {
			return false
		}
		end := x.begin(history.Fault{Name: "wipe-store", Node: id}, id)
		x.c.crashStore(id, true)
		x.later(down, func() {
			x.c.swapDisk(id, x.c.newDrive())
			x.c.startStore(id)
			// Inject no other fault until the wiped store has caught up. Raft cannot tolerate
			// losing the data on a majority of disks.
			for !x.c.joined(id) && x.sleep(50*time.Millisecond) {
			}
			end()
		})
		return true
	}},
	"shrink-set": {inject: injectShrinkSet},
	"pause-client": {inject: func(x *nemesis) bool {
		d := x.r.Between(100*time.Millisecond, 2*x.c.opt.CallTimeout)
		id, ok := x.idle(x.c.clientHosts())
		if ok {
			x.pauseHost("pause-client", id, d)
		}
		return ok
	}},
	"pause-leader": {weight: 6, inject: func(x *nemesis) bool {
		d := x.r.Between(400*time.Millisecond, 2*x.c.opt.TTL)
		id, ok := x.store(true)
		if ok {
			x.pauseHost("pause-leader", id, d)
		}
		return ok
	}},
	// The leader is cut off from its Raft peers but not from its AllocSvrs. It must stop
	// acknowledging heartbeats.
	"isolate-leader": {weight: 8, inject: func(x *nemesis) bool {
		d, dir := x.r.Between(600*time.Millisecond, 4*time.Second), x.r.Below(directions)
		id, ok := x.store(true)
		if ok {
			x.partition("isolate-leader", id, x.c.setOf(id).machines, dir, d)
		}
		return ok
	}},
	"partition-leader": {weight: 5, inject: func(x *nemesis) bool {
		d := x.r.Between(600*time.Millisecond, 4*time.Second)
		id, ok := x.store(true)
		if ok {
			x.partition("partition-leader", id, x.c.everyone(), bothWays, d)
		}
		return ok
	}},
	"partition-alloc": {weight: 8, inject: func(x *nemesis) bool {
		d, dir := x.r.Between(x.c.opt.TTL, 3*x.c.opt.TTL), x.r.Below(directions)
		id, ok := x.alloc()
		if ok {
			x.partition("partition-alloc", id, x.c.storeIDs, dir, d)
		}
		return ok
	}},
	"partition-clients": {weight: 3, inject: func(x *nemesis) bool {
		d, dir := x.r.Between(100*time.Millisecond, 2*time.Second), x.r.Below(directions)
		id, ok := x.alloc()
		if ok {
			x.partition("partition-clients", id, x.c.clientHosts(), dir, d)
		}
		return ok
	}},
	"block-alloc-port": {weight: 3, inject: func(x *nemesis) bool {
		d := x.r.Between(time.Second, 10*time.Second)
		id, ok := x.alloc()
		if ok {
			x.blockPort(history.Fault{Name: "block-alloc-port", Node: id}, rpcAddr(id), nil, d)
		}
		return ok
	}},
	"block-leader-port": {weight: 3, inject: func(x *nemesis) bool {
		d := x.r.Between(time.Second, 10*time.Second)
		id, ok := x.store(true)
		if ok { // The AllocSvrs cannot reach the leader, so their leases may expire.
			x.blockPort(history.Fault{Name: "block-leader-port", Node: id}, rpcAddr(id), x.c.setOf(id).allocs, d)
		}
		return ok
	}},
	"block-raft-port": {weight: 2, inject: func(x *nemesis) bool {
		d, leader := x.r.Between(600*time.Millisecond, 4*time.Second), x.r.Chance(0.5)
		id, ok := x.store(leader)
		if ok {
			x.blockPort(history.Fault{Name: "block-raft-port", Node: id}, raftAddr(id), nil, d)
		}
		return ok
	}},
	"slow-disks":   {inject: injectSlowDisks},
	"hung-disk":    {inject: injectHungDisk},
	"lost-writes":  {inject: injectLostWrites},
	"foreign-node": {weight: 3, inject: injectForeignNode},
	"loss-burst": {weight: 4, inject: func(x *nemesis) bool {
		d := x.r.Between(300*time.Millisecond, 3*time.Second)
		w := x.c.opt.Weather
		w.Loss, w.Duplicate = x.r.Within(0.05, 0.4), x.r.Within(0.05, 0.3)
		w.Straggle, w.StraggleMax = x.r.Within(0.05, 0.3), x.r.Between(50*time.Millisecond, time.Second)
		if !x.quiet([]string{"weather"}) {
			return false
		}
		end := x.begin(history.Fault{Name: "loss-burst"}, "weather")
		cleared := func() {}
		if d+w.StraggleMax > x.c.opt.TTL/2 {
			// The degraded network may block heartbeats for long enough to expire a lease.
			cleared = x.c.owners.beginFault(x.c.allocIDs())
		}
		x.c.net.SetWeather(w)
		x.later(d, func() {
			x.c.net.SetWeather(x.c.opt.Weather)
			end()
			cleared()
		})
		return true
	}},
	"clock-drift": {weight: 4, inject: func(x *nemesis) bool {
		all := append(slices.Clone(x.c.storeIDs), x.c.allocIDs()...)
		id, rate := all[x.r.Below(len(all))], x.r.Within(1-driftMax, 1+driftMax)
		x.begin(history.Fault{Name: "clock-drift", Node: fmt.Sprintf("%s ×%.3f", id, rate)})()
		x.c.clockOf(id).set(rate, 0)
		return true
	}},
	// An AllocSvr's clock jumps forward, as after a suspend. Store clocks never jump, because
	// leases assume that their drift is bounded.
	"clock-jump": {weight: 4, inject: func(x *nemesis) bool {
		jump := x.r.Between(x.c.opt.TTL/4, 3*x.c.opt.TTL)
		id, ok := x.alloc()
		if !ok {
			return false
		}
		x.begin(history.Fault{Name: "clock-jump", Node: id, Losses: 1})()
		x.c.clockOf(id).set(1, jump)
		return true
	}},
	"drain": {weight: 6, inject: func(x *nemesis) bool {
		d := x.r.Between(100*time.Millisecond, 3*time.Second)
		id, ok := x.alloc()
		if !ok || len(x.c.runningOf(x.c.setOf(id))) < 2 {
			return false
		}
		return x.during(history.Fault{Name: "drain", Node: id}, []string{id}, func() {
			x.c.drain(id, x.stop)
			x.sleep(d)
			x.c.undrain(id)
		})
	}},
	"scale-out": {weight: 4, inject: func(x *nemesis) bool {
		id, ok := x.idle(x.c.stoppedAllocs())
		if ok {
			end := x.begin(history.Fault{Name: "scale-out", Node: id}, id)
			x.c.startAlloc(id)
			end()
		}
		return ok
	}},
	"scale-in": {weight: 4, inject: func(x *nemesis) bool {
		id, ok := x.alloc()
		if !ok || len(x.c.runningOf(x.c.setOf(id))) <= min(2, x.c.opt.Allocs) {
			return false
		}
		return x.during(history.Fault{Name: "scale-in", Node: id}, []string{id}, func() {
			x.c.stopAlloc(id)
		})
	}},
	"restart-alloc": {weight: 5, inject: func(x *nemesis) bool {
		id, ok := x.alloc()
		if !ok {
			return false
		}
		return x.during(history.Fault{Name: "restart-alloc", Node: id}, []string{id}, func() {
			x.c.stopAlloc(id)
			x.c.startAlloc(id)
		})
	}},
	"flap": {weight: 3, inject: func(x *nemesis) bool {
		var pauses [8]time.Duration
		for i := range pauses {
			pauses[i] = x.r.Between(20*time.Millisecond, 500*time.Millisecond)
		}
		id, ok := x.alloc()
		if !ok {
			return false
		}
		return x.during(history.Fault{Name: "flap", Node: id, Losses: 1}, []string{id}, func() {
			for i := 0; i < len(pauses); i += 2 {
				x.c.crashAlloc(id, false)
				x.sleep(pauses[i])
				x.c.startAlloc(id)
				x.sleep(pauses[i+1])
			}
		})
	}},
	"rolling-restart": {weight: 2, inject: func(x *nemesis) bool {
		set := x.set()
		stores := x.c.members(set)
		if !x.quiet(set.machines) {
			return false
		}
		return x.during(history.Fault{Name: "rolling-restart"}, stores, func() {
			for _, id := range stores {
				x.c.stopStore(id)
				x.c.startStore(id)
				x.sleep(time.Second)
			}
		})
	}},
	"lose-allocs":       {weight: 2, inject: injectLoseAllocs},
	"lose-disks":        {weight: 3, inject: injectLoseDisks},
	"rot":               {weight: 4, inject: injectRot},
	"power-cut":         {inject: injectPowerCut}, // off by default, because it needs disks that can lose unsynced data
	"old-stores":        {weight: 1, alone: true, inject: injectOldStores},
	"recover":           {alone: true, inject: injectRecover}, // this and the next are added by Varied
	"late-replies":      {inject: injectLateReplies},
	"replace-store":     {weight: 3, inject: injectReplaceStore},
	"set-lease":         {weight: 2, inject: injectSetLease},
	"broken-handover":   {inject: injectBrokenHandover},
	"broken-takeover":   {inject: injectBrokenTakeover},
	"broken-resumption": {inject: injectBrokenResumption},
	"advance":           {inject: injectAdvance},
	"switch-space":      {inject: injectSwitchSpace},
	"migrate":           {weight: 30, sets: true, inject: injectMigrate},
	"partition-sets":    {weight: 6, sets: true, inject: injectPartitionSets},
	"restart-everything": {weight: 1, inject: func(x *nemesis) bool {
		down := x.r.Between(100*time.Millisecond, 4*time.Second)
		hosts := append(x.c.allMembers(), x.c.runningAllocs()...)
		if !x.quiet(slices.Concat(x.c.storeIDs, hosts)) {
			return false
		}
		end := x.begin(history.Fault{Name: "restart-everything", Losses: 1}, hosts...)
		for _, id := range hosts {
			if x.c.isStore(id) {
				x.c.crashStore(id, false)
			} else {
				x.c.crashAlloc(id, false)
			}
		}
		x.later(down, func() {
			for _, id := range hosts {
				if x.c.isStore(id) {
					x.c.startStore(id)
				} else {
					x.c.startAlloc(id)
				}
			}
			end()
		})
		return true
	}},
}

func (x *nemesis) crashAlloc(name string, down time.Duration, lose bool) bool {
	id, ok := x.alloc()
	if !ok {
		return false
	}
	end := x.begin(history.Fault{Name: name, Node: id, Losses: 1}, id)
	x.c.crashAlloc(id, lose)
	x.later(down, func() {
		x.c.startAlloc(id)
		end()
	})
	return true
}

func (x *nemesis) crashStore(name string, leader bool) bool {
	down, silent := x.r.Between(50*time.Millisecond, 3*time.Second), x.r.Chance(0.3)
	id, ok := x.store(leader)
	if !ok {
		return false
	}
	end := x.begin(history.Fault{Name: name, Node: id}, id)
	x.c.crashStore(id, silent)
	x.later(down, func() {
		x.c.startStore(id)
		end()
	})
	return true
}

func (x *nemesis) pauseHost(name, id string, d time.Duration) {
	end := x.begin(history.Fault{Name: name, Node: id, Losses: 1}, id)
	x.c.net.Pause(id)
	x.later(d, func() {
		x.c.net.Resume(id)
		end()
	})
}

// The directions of a partition, as seen from the partitioned host.
const (
	bothWays = iota
	inbound
	outbound
	directions
)

func (x *nemesis) partition(name, id string, others []string, direction int, d time.Duration) {
	end := x.begin(history.Fault{Name: name, Node: id, Losses: 1}, id)
	x.c.cutOff(id, others, direction)
	x.later(d, func() {
		eachLink(x.c.net.Heal, []string{id}, others)
		end()
	})
}

// blockPort drops everything that nodes and clients send to one port. The atRisk parameter lists
// the AllocSvrs whose leases may expire as a result.
func (x *nemesis) blockPort(f history.Fault, addr string, atRisk []string, d time.Duration) {
	end, safe := x.begin(f, f.Node), x.c.owners.beginFault(atRisk)
	for _, host := range x.c.everyone() {
		x.c.net.Cut(host, addr)
	}
	x.later(d, func() {
		for _, host := range x.c.everyone() {
			x.c.net.Heal(host, addr)
		}
		end()
		safe()
	})
}

func (c *Cluster) cutOff(id string, others []string, direction int) {
	for _, o := range others {
		if o == id {
			continue
		}
		if direction != inbound {
			c.net.Cut(id, o)
		}
		if direction != outbound {
			c.net.Cut(o, id)
		}
	}
}

// eachLink cuts or heals the links between two groups of hosts, in both directions.
func eachLink(change func(from, to string), these, those []string) {
	for _, a := range these {
		for _, b := range those {
			change(a, b)
			change(b, a)
		}
	}
}
