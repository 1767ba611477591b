package allocsvr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/router"
)

// Config.DataDir caches the routes and the user list, so that a node can start while no store is
// reachable.

const routesFile = "routes"

// cachedRoutes loads the cached route table. It returns nil if the file is missing or unreadable.
func cachedRoutes(cfg *Config, log *zap.Logger) (*router.Table, error) {
	if cfg.DataDir == "" {
		return nil, nil
	}
	if err := files.MkdirAll(cfg.DataDir, 0o755); err != nil {
		return nil, fmt.Errorf("allocsvr %s: data directory: %w", cfg.Node, err)
	}
	t, err := router.Load(filepath.Join(cfg.DataDir, routesFile))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, nil
	case err != nil:
		log.Warn("starting without cached routes", zap.Error(err))
		return nil, nil
	case t.Cluster != cfg.Cluster:
		return nil, fmt.Errorf("allocsvr %s: data directory %s belongs to cluster %q, not %q: give this node a directory of its own",
			cfg.Node, cfg.DataDir, t.Cluster, cfg.Cluster)
	}
	return t, nil
}

// routedStores returns the stores in a node's routes. Only the node's own Set has a version there, because a node
// gets its routes from its own leader.
func routedStores(t *router.Table) storelink.Routed {
	routed := storelink.Routed{ClusterID: t.ClusterID}
	for _, set := range t.Sets {
		if set.Version > 0 {
			routed.Set, routed.Stores = set.Name, set.Stores
		} else {
			routed.Others = append(routed.Others, set.Stores...)
		}
	}
	return routed
}

// ForgetRoutes deletes the cached routes of a stopped node. After a recovery, they may be those of an empty
// cluster, which would mislead the clients until the node has a session.
func ForgetRoutes(dataDir string) error {
	if err := os.Remove(filepath.Join(dataDir, routesFile)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// saveRoutesEvery is the minimum interval between writes of the route cache. During a planned
// handover the routes change a hundred times a second, and each write is an fsync on a disk that
// may also hold a StoreSvr's log. A slightly stale cache only slows down the next start.
const saveRoutesEvery = 500 * time.Millisecond

// saveRoutes writes the latest route table to the cache file whenever it changes. It never replaces
// a table with an older version.
func saveRoutes(ctx context.Context, path string, hub *router.Hub, saved *router.Table, log *zap.Logger) {
	if saved == nil {
		saved = hub.Load()
	}
	for pause := time.Duration(0); ctx.Err() == nil; pause = saveRoutesEvery {
		notify.Pause(ctx, pause)
		// On shutdown, Wait fails and the latest table is saved one last time.
		t, err := hub.Wait(ctx, saved)
		if err != nil {
			if t = hub.Load(); t == saved {
				return
			}
		}
		if err := router.Save(path, t); err != nil {
			log.Warn("routes not saved", zap.Error(err))
		}
		saved = t
	}
}

// usersFile is the cached user list in Config.DataDir. It contains the key that nodes use to
// authenticate each other, so only the file's owner may read it.
const usersFile = "users"

// cachedUsers returns a guard loaded with the cached user list, so that a node that starts while no
// store is reachable can still serve its status, routes and metrics to those users.
func cachedUsers(cfg *Config, log *zap.Logger) *access.Guard {
	g := access.NewGuard()
	if cfg.DataDir == "" {
		return g
	}
	b, err := os.ReadFile(filepath.Join(cfg.DataDir, usersFile))
	var u access.Users
	if err == nil {
		u, err = access.DecodeUsers(b)
	}
	if err == nil {
		g.Recall(u)
	} else if !errors.Is(err, os.ErrNotExist) {
		log.Warn("starting without the cached user list; it will be fetched from a store", zap.Error(err))
	}
	return g
}

// updateUsers applies an encoded user list and caches it on disk. A list older than the current one
// is ignored, unless it came with the leader's welcome message.
func (l *leader) updateUsers(encoded []byte, welcome bool) error {
	u, err := access.DecodeUsers(encoded)
	if err != nil {
		return err
	}
	before, first := l.guard.Users(), l.guard.Ready() != nil
	if welcome {
		l.guard.Replace(u)
	} else {
		l.guard.Learn(u)
	}
	if now := l.guard.Users(); l.cfg.DataDir == "" || now.Version == before.Version && now.Key == before.Key && (!first || l.usersCached()) {
		return nil
	}
	if err := files.Replace(filepath.Join(l.cfg.DataDir, usersFile), encoded, 0o600); err != nil {
		l.log.Warn("users not saved", zap.Error(err))
	}
	return nil
}

func (l *leader) usersCached() bool {
	_, err := os.Stat(filepath.Join(l.cfg.DataDir, usersFile))
	return err == nil
}
