package sim

import (
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr"
)

// injectShrinkSet removes stores until one is left, and later adds them again with empty disks. The
// last one to leave crashes just before its removal, so the leader is still waiting for its replies.
func injectShrinkSet(x *nemesis) bool {
	set := x.set()
	crashedFor := x.r.Between(0, storesvr.DefaultRaftTimeoutFor(x.c.opt.TTL))
	alone := x.r.Between(100*time.Millisecond, 2*time.Second)
	if !x.awaitQuiet(set.machines) {
		return false
	}
	leader := x.c.leaderOf(set)
	leaving := slices.DeleteFunc(slices.Clone(x.c.members(set)), func(id string) bool { return id == leader })
	if leader == "" || len(leaving) == 0 {
		return false
	}
	return x.during(history.Fault{Name: "shrink-set", Node: leader}, set.machines, func() {
		for _, id := range leaving[1:] {
			x.c.removeStore(set, id)
		}
		x.c.crashStore(leaving[0], true)
		time.Sleep(crashedFor)
		if !x.c.tryRemoveStore(leader, leaving[0]) { // The leader has stepped down, and needs its vote.
			x.c.startStore(leaving[0])
		}
		x.c.removeStore(set, leaving[0])
		x.sleep(alone)
		for _, id := range leaving {
			x.addStore(set, id)
		}
	})
}

// tryRemoveStore asks one store, once, to remove another. It reports whether that was confirmed.
func (c *Cluster) tryRemoveStore(at, out string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return accepted(network.Call(ctx, c.net.Dial(c.net.Start("op"), rpcAddr(at)), "RemoveStore", seqpb.Admin.RemoveStore, &seqpb.RemoveStoreRequest{Id: out}))
}
