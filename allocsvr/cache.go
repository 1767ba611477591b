package allocsvr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/router"
)

// What a node keeps in Config.DataDir, to begin with while no store answers.

// routesFile is the route cache in Config.DataDir.
const routesFile = "routes"

// cachedRoutes is what the cache file has; nil if it has nothing of use.
func cachedRoutes(cfg *Config, log *zap.Logger) (*router.Table, error) {
	if cfg.DataDir == "" {
		return nil, nil
	}
	if err := os.MkdirAll(cfg.DataDir, 0o755); err != nil {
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

// saveRoutesEvery is how often the routes are saved at most. In a planned move they
// change a hundred times a second, and each saving is an fsync on what may be the
// disk of a StoreSvr's log; a table that is a little older is only slower to start with.
const saveRoutesEvery = 500 * time.Millisecond

// saveRoutes keeps the newest table in the cache file. It is never older than
// what was saved before, since the hub never goes back.
func saveRoutes(ctx context.Context, path string, hub *router.Hub, saved *router.Table, log *zap.Logger) {
	if saved == nil {
		saved = hub.Load()
	}
	pause := time.NewTimer(0)
	defer pause.Stop()
	for ctx.Err() == nil {
		select {
		case <-pause.C:
		case <-ctx.Done():
		}
		// When the process ends, the last one is saved too.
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
		pause.Reset(saveRoutesEvery)
	}
}

// usersFile is the list of users in Config.DataDir. It has the key by which nodes know each
// other, so nobody else may read it.
const usersFile = "users"

// cachedUsers is a guard with the users of the last time: a node that starts while no store
// answers still shows them its status, routes and metrics.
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

// takeUsers takes a list of users. A Welcome has the present one, whatever was known before.
func (l *leader) takeUsers(encoded []byte, welcome bool) error {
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
