package sim

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const operatorTimeout = 10 * time.Second

// operateAt retries an operation on a Set's current leader until it succeeds, stop is closed or
// operatorTimeout expires. It reports whether the operation succeeded.
func (c *Cluster) operateAt(set *simSet, stop <-chan struct{}, try func(ctx context.Context, leader network.Conn) bool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), operatorTimeout)
	defer cancel()
	op := c.net.Start("op")
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	for ctx.Err() == nil {
		if l := c.leaderOf(set); l != "" && try(ctx, c.net.Dial(op, rpcAddr(l))) {
			return true
		}
		notify.Pause(ctx, 100*time.Millisecond)
	}
	return false
}

const operatorTries = 6

// insistAt repeats operateAt, for an operation without which the run cannot go on.
func (c *Cluster) insistAt(set *simSet, try func(ctx context.Context, leader network.Conn) bool) bool {
	for range operatorTries {
		if c.operateAt(set, nil, try) {
			return true
		}
	}
	return false
}

func refused(r *seqpb.Refusal) bool { return r.GetCode() != seqpb.RefusalCode_REFUSAL_NONE }

func accepted(rep leaderconn.Reply, err error) bool { return err == nil && !refused(rep.GetRefusal()) }

func (c *Cluster) drain(node string, stop <-chan struct{}) {
	c.operateAt(c.setOf(node), stop, func(ctx context.Context, leader network.Conn) bool {
		s, err := network.AdminConn(leader).Drain(ctx, &seqpb.DrainRequest{Node: node})
		if err != nil {
			return false
		}
		defer func() { _ = s.CloseSend() }()
		for {
			p, err := s.Recv()
			if err != nil || refused(p.Refusal) {
				return false
			}
			if p.Done {
				return true
			}
		}
	})
}

func (c *Cluster) undrain(node string) {
	c.operateAt(c.setOf(node), nil, func(ctx context.Context, leader network.Conn) bool {
		return accepted(network.Call(ctx, leader, "Undrain", seqpb.Admin.Undrain, &seqpb.DrainRequest{Node: node}))
	})
}

// injectReplaceStore replaces a store with a new one. A third store may crash meanwhile.
func injectReplaceStore(x *nemesis) bool {
	set := x.set()
	i, j := x.r.Below(x.c.opt.Stores), x.r.Below(x.c.opt.Stores)
	crash, after, down := x.r.Chance(0.5), x.r.Between(0, time.Second), x.r.Between(50*time.Millisecond, 3*time.Second)
	if !x.awaitQuiet(set.machines) {
		return false
	}
	members := x.c.members(set)
	out, third := members[i], members[j]
	spare := slices.IndexFunc(set.machines, func(id string) bool { return !slices.Contains(members, id) })
	if spare < 0 {
		return false
	}
	in := set.machines[spare]
	return x.during(history.Fault{Name: "replace-store", Node: out}, set.machines, func() {
		var crashed chan struct{}
		if crash && third != out {
			crashed = make(chan struct{})
			x.wg.Go(func() {
				defer close(crashed)
				x.sleep(after)
				x.c.crashStore(third, false)
				x.sleep(down)
				x.c.startStore(third)
			})
		}
		x.replaceStore(set, out, in)
		if crashed != nil {
			<-crashed
		}
		x.awaitJoined([]string{in})
	})
}

// addStore starts a store with an empty disk and no peers, adds it to the Set, and waits until it has
// caught up.
func (x *nemesis) addStore(set *simSet, in string) {
	c := x.c
	c.swapDisk(in, c.newDrive())
	c.mu.Lock()
	c.stores[in].peers, c.stores[in].standalone = nil, false
	c.mu.Unlock()
	c.startStore(in)
	c.changeMembers(set, "add "+in, func(ctx context.Context, leader network.Conn) (*seqpb.StoreChangeReply, error) {
		return network.AdminConn(leader).AddStore(ctx, &seqpb.AddStoreRequest{Id: in, RaftAddr: raftAddr(in), Addr: rpcAddr(in)})
	})
	c.setMembers(set, func(m []string) []string { return append(m, in) })
	x.awaitJoined([]string{in})
}

// replaceStore follows "Add nodes" in docs/operate/separate-tiers.md. The new store must catch up first, because it may be
// unable to vote until then, and removing the old store may trigger an election that needs its vote.
func (x *nemesis) replaceStore(set *simSet, out, in string) {
	x.addStore(set, in)
	x.c.removeStore(set, out)
}

// removeStore removes a store from its Set, and stops it.
func (c *Cluster) removeStore(set *simSet, out string) {
	c.changeMembers(set, "remove "+out, func(ctx context.Context, leader network.Conn) (*seqpb.StoreChangeReply, error) {
		rep, err := network.Call(ctx, leader, "RemoveStore", seqpb.Admin.RemoveStore, &seqpb.RemoveStoreRequest{Id: out})
		if err != nil && strings.Contains(err.Error(), "stop this store") {
			c.stopStore(out) // the store is the leader and cannot transfer leadership
		}
		return rep, err
	})
	c.setMembers(set, func(m []string) []string { return slices.DeleteFunc(m, func(id string) bool { return id == out }) })
	c.stopStore(out)
}

func (c *Cluster) changeMembers(set *simSet, what string, change func(context.Context, network.Conn) (*seqpb.StoreChangeReply, error)) {
	done := c.insistAt(set, func(ctx context.Context, leader network.Conn) bool {
		rep, err := change(ctx, leader)
		// "There is no store" means that an earlier attempt succeeded but its reply was lost.
		ok := err == nil && (!refused(rep.Refusal) || strings.HasPrefix(rep.Refusal.Message, "there is no store"))
		if !ok {
			c.events.Add("%s: %v %v", what, rep.GetRefusal().GetMessage(), err)
		}
		return ok
	})
	if !done {
		c.monitor.violation("set %s: %s: it cannot be done", set.name, what)
	}
}

// injectSetLease changes a Set's lease duration. The replicated value must take precedence over the
// one in the stores' configuration.
func injectSetLease(x *nemesis) bool {
	set := x.set()
	ttl := x.c.opt.TTL * time.Duration(2+x.r.Below(3)) / 2
	if !x.quiet([]string{set.name + " leases"}) {
		return false
	}
	return x.during(history.Fault{Name: "set-lease", Node: ttl.String()}, []string{set.name + " leases"}, func() {
		x.c.operateAt(set, x.stop, func(ctx context.Context, leader network.Conn) bool {
			return accepted(network.Call(ctx, leader, "SetLease", seqpb.Admin.SetLease, &seqpb.SetLeaseRequest{TtlMs: uint32(ttl / time.Millisecond)}))
		})
	})
}
