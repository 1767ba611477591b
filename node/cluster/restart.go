package cluster

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file restarts nodes at their addresses. No other goroutine may start a program meanwhile, because a child
// holds copies of the closed listeners until it executes its program.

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
