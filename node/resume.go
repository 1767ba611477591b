package node

import (
	"cmp"
	"errors"
	"os"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/buildinfo"
)

// storeFailedSuffix names an empty file next to the arena, which records that the store did not open. The
// store's own directory may be the part that has failed.
const storeFailedSuffix = ".store-failed"

// startStoreAndResume starts the store of a combined node. It first claims the AllocSvr's session,
// because a large store takes longer than a lease to open. The arena is verified meanwhile.
//
// The claims bypass the membership check, which needs the store. That is safe because they grant nothing.
//
// Once the store has failed to open, later starts claim nothing until it opens, and return no Resumption.
// A node that is restarted in a loop would otherwise keep its keys from the other nodes.
func startStoreAndResume(store StoreConfig, alloc *AllocConfig) (*Store, *allocsvr.Resumption, error) {
	arena := cmp.Or(alloc.ArenaPath, region.DefaultPath(alloc.Cluster, alloc.Node, "arena"))
	marker := arena + storeFailedSuffix
	if _, err := os.Lstat(marker); err == nil {
		s, err := StartStore(store)
		if err == nil {
			_ = os.Remove(marker) // If it stays, the next start only claims later.
		}
		return s, nil, err
	}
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
		return nil, nil, errors.Join(err, resumption.Close(), markStoreFailed(arena))
	}
	started.Store(true)
	return s, resumption, nil
}

func markStoreFailed(arena string) error {
	if _, err := os.Stat(arena); errors.Is(err, os.ErrNotExist) {
		return nil // There is no session to claim.
	}
	// O_EXCL follows no link, which another user could have put in a shared directory.
	f, err := os.OpenFile(arena+storeFailedSuffix, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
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
