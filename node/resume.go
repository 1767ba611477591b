package node

import (
	"errors"
	"os"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/internal/buildinfo"
)

// startStoreAndResume starts the store of a combined node. It first claims the AllocSvr's session,
// because a large store takes longer than a lease to open. The arena is verified meanwhile.
//
// The claims bypass the membership check, which needs the store. That is safe because they grant nothing.
func startStoreAndResume(store StoreConfig, alloc *AllocConfig) (*Store, *allocsvr.Resumption, error) {
	var started atomic.Bool
	dial, cfg := dialStore(dialerOf(alloc.Certs), localStore{}), alloc.Config
	cfg.Version = buildinfo.Get().String()
	cfg.Dial = func(addr string) (allocsvr.StoreConn, error) {
		// The store's port is open already, so a call would wait for its timeout.
		if addr == store.RPCAddr && !started.Load() {
			return nil, errors.New("this node's store is still starting")
		}
		return dial(addr)
	}
	resumption, err := allocsvr.Resume(cfg, bytesIn(store.Dir))
	if err != nil {
		closeAll(store.RPC, store.HTTP)
		return nil, nil, err
	}
	s, err := StartStore(store)
	if err != nil {
		return nil, nil, errors.Join(err, resumption.Close())
	}
	started.Store(true)
	return s, resumption, nil
}

// bytesIn returns the size of the files directly in a directory. Opening the store reports any error.
func bytesIn(dir string) (bytes int64) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			bytes += info.Size()
		}
	}
	return bytes
}
