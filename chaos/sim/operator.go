package sim

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// operatorPatience bounds how long an operator's command is repeated.
const operatorPatience = 10 * time.Second

// operateAt tries something at whoever leads a Set until it succeeds.
func (c *Cluster) operateAt(set *simSet, stop <-chan struct{}, try func(ctx context.Context, addr string, op *network.Process) bool) {
	ctx, cancel := context.WithTimeout(context.Background(), operatorPatience)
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
			return
		}
		pause := time.NewTimer(100 * time.Millisecond)
		select {
		case <-pause.C:
		case <-ctx.Done():
		}
		pause.Stop()
	}
}

func refused(r *seqpb.Refusal) bool { return r.GetCode() != seqpb.RefusalCode_REFUSAL_NONE }

// drain moves everything off a node, as an operator would: at whoever leads,
// again when that fails. It gives up when stop is closed or nobody answers.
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

// A new store takes the place of another one. Meanwhile a third may crash.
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
		x.awaitJoined([]string{in}) // again: the one that crashed may have known another by that name
	})
	return true
}

// replaceStore does what docs/operate/recovery.md says: the new store has no peers in its
// configuration and is let in, and the old one goes, with its disk.
func (x *nemesis) replaceStore(set *simSet, out, in string) {
	c := x.c
	c.swapDisk(in, c.newDrive())
	c.mu.Lock()
	c.stores[in].founders = nil
	c.mu.Unlock()
	c.startStore(in)
	c.changeMembers(set, "add "+in, func(ctx context.Context, a network.AdminConn) (*seqpb.StoreChangeReply, error) {
		return a.AddStore(ctx, &seqpb.AddStoreRequest{Id: in, RaftAddr: raftAddr(in), Addr: rpcAddr(in)})
	})
	c.setMembers(set, func(m []string) []string { return append(m, in) })
	// Whoever knew another store by its name takes it for an old copy until a leader has
	// brought it up to date, and without its vote the leader is still needed.
	x.awaitJoined([]string{in})
	c.changeMembers(set, "remove "+out, func(ctx context.Context, a network.AdminConn) (*seqpb.StoreChangeReply, error) {
		rep, err := a.RemoveStore(ctx, &seqpb.RemoveStoreRequest{Id: out})
		if err != nil && strings.Contains(err.Error(), "stop this store") {
			c.stopStore(out) // it leads, and cannot hand that on
		}
		return rep, err
	})
	c.setMembers(set, func(m []string) []string { return slices.DeleteFunc(m, func(id string) bool { return id == out }) })
	c.stopStore(out)
}

// operatorTries bounds how often an operator repeats what must be done.
const operatorTries = 6

func (c *Cluster) changeMembers(set *simSet, what string, change func(context.Context, network.AdminConn) (*seqpb.StoreChangeReply, error)) {
	done := false
	for range operatorTries {
		c.operateAt(set, nil, func(ctx context.Context, addr string, op *network.Process) bool {
			rep, err := change(ctx, network.AdminConn(c.net.Dial(op, addr)))
			// Or the answer to an earlier try was lost.
			done = err == nil && (!refused(rep.Refusal) || strings.HasPrefix(rep.Refusal.Message, "there is no store"))
			if !done {
				c.events.Add("%s: %v %v", what, rep.GetRefusal().GetMessage(), err)
			}
			return done
		})
		if done {
			return
		}
	}
	c.monitor.violation("set %s: %s: it cannot be done", set.name, what)
}

// The length of leases changes, and so does what the stores' files say about it, which
// must not count.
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
