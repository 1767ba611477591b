package sim

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const operatorTimeout = 10 * time.Second

// operateAt retries an operation on a Set's current leader until it succeeds, stop is closed or
// operatorTimeout expires. It reports whether the operation succeeded.
func (c *Cluster) operateAt(set *simSet, stop <-chan struct{}, try func(ctx context.Context, addr string, op *network.Process) bool) bool {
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
		if l := c.leaderOf(set); l != "" && try(ctx, rpcAddr(l), op) {
			return true
		}
		notify.Pause(ctx, 100*time.Millisecond)
	}
	return false
}

func refused(r *seqpb.Refusal) bool { return r.GetCode() != seqpb.RefusalCode_REFUSAL_NONE }

func (c *Cluster) drain(node string, stop <-chan struct{}) {
	c.operateAt(c.setOf(node), stop, func(ctx context.Context, addr string, op *network.Process) bool {
		s, err := network.AdminConn(c.net.Dial(op, addr)).Drain(ctx, &seqpb.DrainRequest{Node: node})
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
	c.operateAt(c.setOf(node), nil, func(ctx context.Context, addr string, op *network.Process) bool {
		rep, err := network.AdminConn(c.net.Dial(op, addr)).Undrain(ctx, &seqpb.DrainRequest{Node: node})
		return err == nil && !refused(rep.Refusal)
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
	end := x.begin(history.Fault{Name: "replace-store", Node: out}, set.machines...)
	x.wg.Go(func() {
		defer end()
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
	return true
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
	c.changeMembers(set, "add "+in, func(ctx context.Context, a network.AdminConn) (*seqpb.StoreChangeReply, error) {
		return a.AddStore(ctx, &seqpb.AddStoreRequest{Id: in, RaftAddr: raftAddr(in), Addr: rpcAddr(in)})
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
	c.changeMembers(set, "remove "+out, func(ctx context.Context, a network.AdminConn) (*seqpb.StoreChangeReply, error) {
		rep, err := a.RemoveStore(ctx, &seqpb.RemoveStoreRequest{Id: out})
		if err != nil && strings.Contains(err.Error(), "stop this store") {
			c.stopStore(out) // the store is the leader and cannot transfer leadership
		}
		return rep, err
	})
	c.setMembers(set, func(m []string) []string { return slices.DeleteFunc(m, func(id string) bool { return id == out }) })
	c.stopStore(out)
}

const operatorTries = 6

func (c *Cluster) changeMembers(set *simSet, what string, change func(context.Context, network.AdminConn) (*seqpb.StoreChangeReply, error)) {
	for range operatorTries {
		done := c.operateAt(set, nil, func(ctx context.Context, addr string, op *network.Process) bool {
			rep, err := change(ctx, network.AdminConn(c.net.Dial(op, addr)))
			// "There is no store" means that an earlier attempt succeeded but its reply was lost.
			ok := err == nil && (!refused(rep.Refusal) || strings.HasPrefix(rep.Refusal.Message, "there is no store"))
			if !ok {
				c.events.Add("%s: %v %v", what, rep.GetRefusal().GetMessage(), err)
			}
			return ok
		})
		if done {
			return
		}
	}
	c.monitor.violation("set %s: %s: it cannot be done", set.name, what)
}

// injectSetLease changes a Set's lease duration. The replicated value must take precedence over the
// one in the stores' configuration.
func injectSetLease(x *nemesis) bool {
	set := x.set()
	ttl := x.c.opt.TTL * time.Duration(2+x.r.Below(3)) / 2
	if !x.quiet([]string{set.name + " leases"}) {
		return false
	}
	end := x.begin(history.Fault{Name: "set-lease", Node: ttl.String()}, set.name+" leases")
	x.wg.Go(func() {
		defer end()
		x.c.operateAt(set, x.stop, func(ctx context.Context, addr string, op *network.Process) bool {
			rep, err := network.AdminConn(x.c.net.Dial(op, addr)).SetLease(ctx, &seqpb.SetLeaseRequest{TtlMs: uint32(ttl / time.Millisecond)})
			return err == nil && !refused(rep.Refusal)
		})
	})
	return true
}
