package sim

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// injectRecover loses a Set's quorum, and recovers the Set from one store that lags behind, as seqsvr
// recover does. The other members then return with their old data and elect a leader, while neither they nor the
// AllocSvrs can reach the recovered store. At last they are wiped and added again.
func injectRecover(x *nemesis) bool {
	c, set := x.c, x.set()
	pick, lag, stall := x.r.Below(c.opt.Stores), x.r.Between(0, 3*time.Second), x.r.Between(2*time.Second, 8*time.Second)
	busy := slices.Concat(set.machines, set.allocs)
	if c.opt.Files == "" || !x.awaitQuiet(busy) {
		return false
	}
	members := c.members(set)
	survivor, lost := members[pick], slices.Delete(slices.Clone(members), pick, pick+1)
	return x.during(history.Fault{Name: "recover", Node: survivor, Losses: len(set.allocs)}, busy, func() {
		c.crashStore(survivor, false)
		x.sleep(lag)
		for _, id := range lost {
			c.crashStore(id, true)
		}
		time.Sleep(4 * c.opt.TTL) // every lease ends, even a lengthened one
		if err := c.recoverOn(survivor, nil); err != nil {
			c.monitor.violation("set %s cannot be recovered on %s: %v", set.name, survivor, err)
			return
		}
		c.setMembers(set, func([]string) []string { return []string{survivor} })
		c.startStore(survivor)
		// An AllocSvr that has never heard of the recovery cannot reject the old members.
		allocs := len(c.runningOf(set))
		if !c.await(set, time.Minute, func(st *state.State) bool { return len(st.Sessions) >= allocs }) {
			c.monitor.violation("the AllocSvrs do not join the recovered set %s", set.name)
		}
		x.sleep(time.Second)
		x.returnOldMembers(set, survivor, lost, stall)
		for _, id := range lost {
			x.addStore(set, id)
		}
	})
}

// returnOldMembers runs stores with data from before a recovery for the given time, during which the
// recovered store does not answer the AllocSvrs, and cannot stop those stores.
func (x *nemesis) returnOldMembers(set *simSet, recovered string, old []string, d time.Duration) {
	c := x.c
	for _, id := range set.allocs {
		c.net.Cut(id, rpcAddr(recovered))
	}
	c.cutOff(recovered, old, bothWays)
	for _, id := range old {
		c.mu.Lock()
		c.stores[id].standalone = true
		c.mu.Unlock()
		c.startStore(id)
	}
	x.sleep(d)
	for _, id := range old {
		c.crashStore(id, false)
	}
	for _, id := range set.allocs {
		c.net.Heal(id, rpcAddr(recovered))
	}
	eachLink(c.net.Heal, []string{recovered}, old)
	time.Sleep(swapTime)
}

// recoverOn replaces a stopped store's disk with a recovered one. The margin is the least that is
// safe. If reconcile is not nil, it replaces the disk's metadata.
func (c *Cluster) recoverOn(id string, reconcile func(*state.Meta) *state.Meta) error {
	return c.recoverOnWith(id, reconcile, func(*recovery.Rebuild) {})
}

// recoverOnWith is recoverOn with a function that may change the plan.
func (c *Cluster) recoverOnWith(id string, reconcile func(*state.Meta) *state.Meta, change func(*recovery.Rebuild)) error {
	old := string(c.swapDisk(id, nil).(fileDrive))
	rebuilt := c.newDrive().(fileDrive)
	c.swapDisk(id, rebuilt)

	var salvaged bytes.Buffer
	if err := backup.WriteFromDir(&salvaged, old, old); err != nil {
		return err
	}
	path := filepath.Join(old, "salvaged")
	if err := os.WriteFile(path, salvaged.Bytes(), 0o600); err != nil {
		return err
	}
	known := map[terms.Key]terms.Seq{}
	summary, err := backup.Read(&salvaged, func(counter backup.Counter) error {
		known[counter.Key] = counter.Most
		return nil
	})
	if err != nil {
		return err
	}
	if reconcile != nil {
		summary.Meta = reconcile(summary.Meta)
	}
	margin := terms.Seq(1)
	for k, last := range c.monitor.last() {
		most, ok := known[k]
		if !ok {
			most = summary.Meta.UntouchedUnlessExempt(k.Space)
		}
		if last > most {
			margin = max(margin, last-most+1)
		}
	}
	c.noteRestore(c.setOf(id))
	defer c.recorder.Fault(history.Fault{Name: "reopen", Margin: int64(margin), Losses: 1})()
	if c.owners != nil {
		c.owners.rewound(c.setOf(id).name, 0)
	}
	plan := recovery.Rebuild{
		Backup: path, Meta: summary.Meta, Self: state.StoreNode{ID: id, RaftAddr: raftAddr(id), RPCAddr: rpcAddr(id)},
		Reopens: []recovery.Reopen{{TimeMS: time.Now().UnixMilli(), Margin: margin}},
	}
	for _, set := range c.sets {
		if set != c.setOf(id) {
			c.inspect(set, func(st *state.State) {
				plan.Predecessors.Survivors = append(plan.Predecessors.Survivors, new(st.Clone()))
			})
		}
	}
	change(&plan)
	return plan.Build(string(rebuilt))
}
