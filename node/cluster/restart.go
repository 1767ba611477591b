package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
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

// OldMachine starts a store that was left behind, on its old data and at its old address.
type OldMachine func() (*node.Store, error)

// MoveStore kills a Set's only store, and moves its directory to the given path. It calls recoverIn with the former path,
// and starts the store from there at a new address, which no running node is told.
func (c *Cluster) MoveStore(set, aside string, recoverIn func(dir string) error) (OldMachine, error) {
	m := c.stores[slices.IndexFunc(c.stores, func(m *member[*node.Store]) bool { return m.set == set })]
	m.kill()
	old := node.StoreConfig{
		ID: m.id, Cluster: c.opts.Name, Set: set, RPCAddr: m.rpcAddr, RaftAddr: m.id, RaftListen: "127.0.0.1:0", Dir: aside,
		LeaseTTL: c.opts.LeaseTTL, RaftTimeout: c.opts.RaftTimeout, Logger: c.opts.Logger,
	}
	if set != setName(0) {
		old.Directory = c.StoreAddrs()
	}
	dir := filepath.Join(c.opts.Dir, m.id)
	free, err := nodeaddr.FreePorts(1)
	if err := errors.Join(err, os.Rename(dir, aside)); err != nil {
		return nil, err
	}
	if err := recoverIn(dir); err != nil {
		return nil, err
	}
	m.rpcAddr = free[0]
	c.info.put(m.id+"/rpc", m.rpcAddr)
	return func() (_ *node.Store, err error) {
		if old.RPC, err = net.Listen("tcp", old.RPCAddr); err != nil {
			return nil, err
		}
		return node.StartStore(old)
	}, c.restartStore(m)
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
