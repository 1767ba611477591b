package sim

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const foreignStore = "foreign"

// injectForeignNode simulates the loss of an AllocSvr's machine, and temporarily gives its address
// to another cluster.
func injectForeignNode(x *nemesis) bool {
	d := x.r.Between(x.c.opt.TTL, 3*x.c.opt.TTL)
	id, ok := x.alloc()
	if !ok || !x.quiet([]string{foreignStore}) {
		return false
	}
	end := x.begin(history.Fault{Name: "foreign-node", Node: id, Losses: 1}, id, foreignStore)
	x.c.crashAlloc(id, true)
	x.wg.Go(func() {
		stop := x.c.startForeignCluster(id)
		x.sleep(d)
		stop()
		x.c.startAlloc(id)
		end()
	})
	return true
}

// startForeignCluster starts an unrelated cluster with the same cluster name. Its AllocSvr takes
// over the name and address of a crashed AllocSvr, and its counters start at 1.
func (c *Cluster) startForeignCluster(id string) (stop func()) {
	<-c.allocs[id].ended
	clock := newSkewed(c.begun, time.Hour, 1)
	self := state.StoreNode{ID: foreignStore, RaftAddr: raftAddr(foreignStore), RPCAddr: rpcAddr(foreignStore)}
	cfg := storesvr.Config{
		ID: self.ID, Cluster: clusterName, Set: c.sets[0].name, RPCAddr: self.RPCAddr, RaftAddr: self.RaftAddr,
		Peers: []state.StoreNode{self}, Bootstrap: true, PeersAreAll: true,
		Sections: c.opt.Sections, Spaces: terms.DefaultSpaces(), LeaseTTL: c.opt.TTL, Clock: clock, Logger: zap.NewNop(),
	}
	storeProc, allocProc := c.net.Start(foreignStore), c.net.Start(id)
	tr := network.NewRaftTransport(c.net, storeProc, self.RaftAddr)
	store, err := storesvr.Start(cfg, durable.MemoryStorage(), tr)
	if err != nil {
		panic(err)
	}
	c.net.Listen(storeProc, store.Leader(), tr)
	alloc, err := allocsvr.Start(allocsvr.Config{
		Node: id, Cluster: clusterName, Addr: rpcAddr(id), Stores: []string{self.RPCAddr},
		Region: region.NewHeap(foreignStore, 0), BootID: foreignStore, Clock: clock, Logger: zap.NewNop(),
		Dial: func(addr string) (allocsvr.StoreConn, error) {
			return allocStoreConn{StoreConn: network.StoreConn(c.net.Dial(allocProc, addr)), answered: new(atomic.Int64)}, nil
		},
	})
	if err != nil {
		panic(err)
	}
	c.net.Listen(allocProc, alloc)
	return func() {
		c.net.Kill(allocProc, false)
		alloc.Kill()
		allocProc.Handlers.Wait()
		c.net.Kill(storeProc, false)
		store.Kill()
		storeProc.Handlers.Wait()
	}
}
