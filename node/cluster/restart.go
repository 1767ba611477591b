package cluster

import (
	"context"
	"path/filepath"

	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// RestartStores stops a Set's stores, calls whileDown with each data directory, and
// starts them again. The AllocSvrs keep running.
func (c *Cluster) RestartStores(ctx context.Context, set string, whileDown func(dir string) error) error {
	var members []*member[*node.Store]
	var peers []state.StoreNode
	for _, m := range c.stores {
		if m.set == set {
			members, peers = append(members, m), append(peers, state.StoreNode{ID: m.id, RaftAddr: m.id, RPCAddr: m.rpcAddr})
		}
	}
	if err := stopAll(ctx, "store", members); err != nil {
		return err
	}
	var directory []string
	if set != setName(0) {
		directory = c.StoreAddrs()
	}
	for _, m := range members {
		if err := whileDown(filepath.Join(c.opts.Dir, m.id)); err != nil {
			return err
		}
		ln, err := c.info.listen(m.id + "/rpc")
		if err != nil {
			return err
		}
		if err := c.startStore(m, ln, peers, directory); err != nil {
			return err
		}
	}
	return nil
}

// RestartAlloc kills the n-th AllocSvr, counted from 0, and starts it again from its arena.
func (c *Cluster) RestartAlloc(n int) error {
	m := c.allocs[n]
	m.kill()
	return c.startAlloc(m, m.redisAddr, m.httpAddr)
}
