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
	"github.com/seqsvr/seqsvr/storesvr/moves"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// storeHost is a machine with a disk, on which a store may run.
type storeHost struct {
	id    string
	set   *simSet
	clock *skewedClock
	disk  drive
	speed *diskSpeed
	// died is closed when the current process crashes.
	died chan struct{}
	// The peers field is the store's configured peer list. If it is empty, the store waits to be
	// added to a Set.
	peers []string
	// The standalone flag is set if the store was started without peers. Such a store may have
	// formed its own cluster, so the simulator must not query it.
	standalone bool
	proc       *network.Process
	node       *storesvr.Node
	// The ended channel is closed when all goroutines of the machine's most recent process have
	// exited.
	ended chan struct{}
}

// drive is a machine's disk, which outlives its processes.
type drive interface {
	// open opens the storage for a new process. The previous process must have exited.
	open(storesvr.Config) (durable.Storage, error)
	copied() drive
	// The joined method reports whether the store has caught up with a leader since its disk was
	// last wiped.
	joined() bool
}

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

// startStore starts a StoreSvr on its machine's disk, after the previous process has exited.
func (c *Cluster) startStore(id string) {
	if err := c.tryStore(id); err != nil {
		c.monitor.violation("store %s does not start on its disk: %v", id, err)
	}
}

// tryStore is like startStore, but returns the error, because the disk may be damaged.
func (c *Cluster) tryStore(id string) error {
	h := c.stores[id]
	<-h.ended
	if h.node != nil {
		panic("store " + id + " is started twice")
	}
	initialMembers := h.peers
	if h.standalone {
		initialMembers = []string{id}
	}
	var peers []state.StoreNode
	for _, s := range initialMembers {
		peers = append(peers, state.StoreNode{ID: s, RaftAddr: raftAddr(s), RPCAddr: rpcAddr(s), HTTPAddr: s + ":7180"})
	}
	p := c.net.Start(id)
	tr := network.NewRaftTransport(c.net, p, raftAddr(id))
	cfg := storesvr.Config{
		ID: id, Cluster: clusterName, Set: h.set.name, ClusterID: clusterID,
		RPCAddr: rpcAddr(id), RaftAddr: raftAddr(id), HTTPAddr: id + ":7180",
		Peers: peers, Bootstrap: len(peers) > 0,
		Sections: c.opt.Sections, Spaces: terms.DefaultSpaces(), LeaseTTL: c.opt.TTL, RequestIDs: c.opt.requestIDs,
		// Keep at least one AppendEntries batch of log entries after a snapshot. The leader may
		// have to resend a batch whose acknowledgment was lost.
		SnapshotThreshold: 200, TrailingLogs: 150, SnapshotInterval: c.opt.snapshotEvery,
		Clock: h.clock, Logger: journal.Logger(c.events, id), Bugs: c.opt.Bugs.Store,
		Probe:     func(ctx context.Context, _, addr string) error { return c.net.Probe(ctx, p, addr, clusterID) },
		DialAdmin: func(addr string) (admin.Conn, error) { return network.AdminConn(c.net.Dial(p, addr)), nil },
		DialSets:  func(addr string) (moves.Conn, error) { return network.SetsConn(c.net.Dial(p, addr)), nil },
	}
	if len(c.sets) > 1 {
		c.configureMultiSet(&cfg, h)
	}
	storage, err := c.openStorage(h, cfg)
	if err != nil {
		return err
	}
	died := make(chan struct{})
	node, err := storesvr.Start(cfg, h.speed.timed(storage, died), tr)
	if err != nil {
		return err
	}
	c.mu.Lock()
	h.proc, h.node, h.died = p, node, died
	c.mu.Unlock()
	c.net.Listen(p, node.Leader(), node.Leader().Routes(), node.Admin(), node.Moves(), tr)
	return nil
}

func raftAddr(id string) string { return id + ":7101" }

// crashStore kills a store as kill -9 does. Its completed writes remain on disk.
func (c *Cluster) crashStore(id string, silent bool) {
	c.endStore(id, func(h *storeHost) {
		if h.node.CommitsOverlap() {
			c.overlapCrashes.Add(1)
		}
		c.net.Kill(h.proc, silent)
		close(h.died)
		h.node.Kill()
		h.proc.Handlers.Wait()
	})
}

// swapDisk replaces a machine's disk after its process has exited, and returns the old disk.
func (c *Cluster) swapDisk(id string, d drive) (old drive) {
	h := c.stores[id]
	<-h.ended
	c.mu.Lock()
	defer c.mu.Unlock()
	old, h.disk = h.disk, d
	return old
}

func (c *Cluster) joined(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stores[id].disk.joined()
}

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

func (c *Cluster) leader() string { return c.leaderOf(c.sets[0]) }

// leaderOf returns the Set's leader with the highest term, or "" if there is none.
func (c *Cluster) leaderOf(set *simSet) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	best, term := "", uint64(0)
	// Check all machines, not only the known members. A newly added store may become leader before
	// the simulator has recorded it as a member.
	for _, id := range set.machines {
		if h := c.stores[id]; h.node != nil && !h.standalone {
			if lead, t := h.node.Leading(); lead && t >= term {
				best, term = id, t
			}
		}
	}
	return best
}

func (c *Cluster) setMembers(set *simSet, change func([]string) []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	set.stores = change(slices.Clone(set.stores))
}
