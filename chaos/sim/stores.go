package sim

import (
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/journal"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// storeHost is a machine with a disk, on which a StoreSvr runs or not.
type storeHost struct {
	id    string
	set   *simSet
	clock *skewed
	disk  drive
	// founders are the peers that its configuration names. None: it waits to be taken in.
	founders []string
	// astray: its configuration names no other store. It may have founded a Set of its
	// own, which is not to be asked for anything.
	astray bool
	proc   *network.Process
	node   *storesvr.Node
	// ended is closed when the last process's goroutines are gone.
	ended chan struct{}
}

// drive is what outlives the processes of a machine.
type drive interface {
	// open is for the next process. The last one is gone.
	open(storesvr.Config) (durable.Storage, error)
	// copied is what is on it now.
	copied() drive
	// joined: its StoreSvr has caught up with a leader since the disk was empty.
	joined() bool
}

// members are the stores that a Set has now.
func (c *Cluster) members(set *simSet) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return set.stores
}

func (c *Cluster) allMembers() (all []string) {
	for _, set := range c.sets {
		all = append(all, c.members(set)...)
	}
	return all
}

// startStore starts a StoreSvr on its disk, once the last process is gone.
func (c *Cluster) startStore(id string) {
	if err := c.tryStore(id); err != nil {
		c.monitor.violation("store %s does not start on its disk: %v", id, err)
	}
}

// tryStore is startStore on a disk that may be damaged.
func (c *Cluster) tryStore(id string) error {
	h := c.stores[id]
	<-h.ended
	if h.node != nil {
		panic("store " + id + " is started twice")
	}
	founders := h.founders
	if h.astray {
		founders = []string{id}
	}
	var peers []state.StoreNode
	for _, s := range founders {
		peers = append(peers, state.StoreNode{ID: s, RaftAddr: raftAddr(s), RPCAddr: rpcAddr(s), HTTPAddr: s + ":7180"})
	}
	p := c.net.Start(id)
	tr := network.NewRaftTransport(c.net, p, raftAddr(id))
	cfg := storesvr.Config{
		ID: id, Cluster: clusterName, Set: h.set.name, ClusterID: clusterID,
		RPCAddr: rpcAddr(id), RaftAddr: raftAddr(id), HTTPAddr: id + ":7180",
		Peers: peers, Bootstrap: len(peers) > 0,
		Sections: c.opt.Sections, Spaces: terms.DefaultSpaces(), LeaseTTL: c.opt.TTL,
		// Not below what a follower may be ahead of what its leader knows: one request.
		SnapshotThreshold: 200, TrailingLogs: 150, SnapshotInterval: c.opt.snapshotEvery,
		Clock: h.clock, Logger: journal.Logger(c.events, id), Bugs: c.opt.Bugs.Store,
		Probe:     func(ctx context.Context, _, addr string) error { return c.net.Probe(ctx, p, addr, clusterID) },
		DialAdmin: func(addr string) (admin.Conn, error) { return network.AdminConn(c.net.Dial(p, addr)), nil },
	}
	if len(c.sets) > 1 {
		c.amongSets(&cfg, h, p)
	}
	storage, err := h.disk.open(cfg)
	if err != nil {
		return err
	}
	if !h.astray {
		storage.Keys = watchedKeys{storage.Keys, h.set.name, c}
	}
	node, err := storesvr.Start(cfg, storage, tr)
	if err != nil {
		return err
	}
	c.mu.Lock()
	h.proc, h.node = p, node
	c.mu.Unlock()
	c.net.Listen(p, node.Leader().Store(), node.Leader().Routes(), node.Admin(), node.Moves(), tr)
	return nil
}

func raftAddr(id string) string { return id + ":7101" }

// crashStore ends a StoreSvr as kill -9 does; what it had written stays.
func (c *Cluster) crashStore(id string, silent bool) {
	c.endStore(id, func(h *storeHost) {
		c.net.Kill(h.proc, silent)
		h.node.Kill()
		h.proc.Handlers.Wait()
	})
}

// swapDisk puts another disk into a machine whose process is gone, and gives the old one.
func (c *Cluster) swapDisk(id string, d drive) (old drive) {
	h := c.stores[id]
	<-h.ended
	c.mu.Lock()
	defer c.mu.Unlock()
	old, h.disk = h.disk, d
	return old
}

// joined reports that a StoreSvr has caught up with a leader since its disk was empty.
func (c *Cluster) joined(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stores[id].disk.joined()
}

// stopStore ends a StoreSvr in an orderly way and waits for it.
func (c *Cluster) stopStore(id string) {
	c.endStore(id, func(h *storeHost) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := h.node.Stop(ctx); err != nil {
			c.events.Add("stop %s: %v", id, err)
		}
		c.net.Kill(h.proc, false)
		h.proc.Handlers.Wait()
	})
	<-c.stores[id].ended
}

func (c *Cluster) endStore(id string, end func(*storeHost)) {
	c.mu.Lock()
	h := c.stores[id]
	c.mu.Unlock()
	if h.node == nil {
		return
	}
	ended := make(chan struct{})
	gone := *h
	c.mu.Lock()
	h.node, h.proc, h.ended = nil, nil, ended
	c.mu.Unlock()
	go func() {
		defer close(ended)
		end(&gone)
	}()
}

// leader is who leads the first Set.
func (c *Cluster) leader() string { return c.leaderOf(c.sets[0]) }

// leaderOf is the Set's StoreSvr that leads in the newest term; empty if none does.
func (c *Cluster) leaderOf(set *simSet) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	best, term := "", uint64(0)
	// Also one that is being let in: it may lead before its operator knows that it is a member.
	for _, id := range set.machines {
		if h := c.stores[id]; h.node != nil && !h.astray {
			if lead, t := h.node.Leading(); lead && t >= term {
				best, term = id, t
			}
		}
	}
	return best
}

// setMembers notes that a store came to a Set, or went.
func (c *Cluster) setMembers(set *simSet, change func([]string) []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	set.stores = change(slices.Clone(set.stores))
}
