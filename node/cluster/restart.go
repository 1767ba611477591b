package cluster

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// RestartStores stops a Set's stores, calls whileDown with each data directory, and
// starts them again. The AllocSvrs keep running.
func (c *Cluster) RestartStores(ctx context.Context, set string, whileDown func(dir string) error) error {
	members := slices.DeleteFunc(slices.Clone(c.stores), func(m *member[*node.Store]) bool { return m.set != set })
	if err := stopAll(ctx, "store", members); err != nil {
		return err
	}
	for _, m := range members {
		if err := whileDown(filepath.Join(c.opts.Dir, m.id)); err != nil {
			return err
		}
		if err := c.restartStore(m); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) restartStore(m *member[*node.Store]) error {
	var peers []state.StoreNode
	for _, peer := range c.stores {
		if peer.set == m.set {
			peers = append(peers, state.StoreNode{ID: peer.id, RaftAddr: peer.id, RPCAddr: peer.rpcAddr})
		}
	}
	var directory []string
	if m.set != setName(0) {
		directory = c.StoreAddrs()
	}
	awaitFree(m.rpcAddr)
	ln, err := c.info.listen(m.id + "/rpc")
	if err != nil {
		return err
	}
	return c.startStore(m, ln, peers, directory)
}

// RestartAlloc kills the n-th AllocSvr, counted from 0, and starts it again from its arena.
func (c *Cluster) RestartAlloc(n int) error {
	m := c.allocs[n]
	m.kill()
	return c.startAlloc(m, m.redisAddr, m.httpAddr)
}

// awaitFree waits for up to two seconds until a stopped node's addresses are free. A child that this process
// has just forked keeps the closed listeners open until it executes its program.
func awaitFree(addrs ...string) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	for _, addr := range addrs {
		for addr != "" && !nodeaddr.IsFreePort(addr) {
			if !notify.Pause(ctx, readyPoll) {
				return
			}
		}
	}
}
