package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// An empty data directory does not show whether its cluster is new, or has issued numbers from a volume
// that is now missing. Only an operator can tell, and does so once, with Create.

// ErrNoData is wrapped by the error of a single node that is started without data, and without [Create].
var ErrNoData = errors.New("this node has no data")

// Create declares a cluster new, as seqsvr create does: a start within a day may bootstrap it, with all
// counters at 1. Call it once for each initial node, from a setup step that never runs by itself. A program
// that calls it before every [Start] repeats its numbers when it loses its data.
//
// Create fails, and changes nothing, if the data directory has data or is in use, or if backups or another
// node's data show that the cluster has existed before.
func Create(ctx context.Context, c *config.Combined) error {
	_, err := CreateStoreSvr(ctx, &c.Store)
	return err
}

// CreateStoreSvr is like Create for a store's settings. If such a store needs no permit, it does nothing,
// and says why.
func CreateStoreSvr(ctx context.Context, c *config.StoreSvr) (whyNeedless string, err error) {
	if c.Data == "" {
		return "", errNotLoaded
	}
	if used, err := disk.HasData(c.Data); err != nil {
		return "", err
	} else if used {
		return "", fmt.Errorf("%s has data already, so start the node; if its Set waits for a restore, then %s", c.Data, status.NewClusterRemedy)
	}
	switch {
	case inUse(c.Data):
		return "", fmt.Errorf("a node is running on %s: stop it first", c.Data)
	case !c.Bootstrap:
		return "this node bootstraps nothing, and joins an existing Set", nil
	case len(c.Directory) > 0:
		return "a further Set learns from the first one whether it is new", nil
	}
	if dir, other := dataOfAnotherNode(c); dir != "" {
		return "", fmt.Errorf("%s has no data of its own, but %s has the data of node %s of cluster %s: to keep its counters, use that data, node and cluster "+
			"in the configuration; or set only that cluster, run seqctl backup FILE --data %s, and recover with --backup FILE; "+
			"to start again at 1, rename that directory, and set a new backup_dir and backup_url; "+
			"to run a second cluster on this machine, give it another parent directory for its data, and its own backup_dir",
			c.Data, dir, other.Node, other.Cluster, shell.Quote(dir))
	}
	store := storeConfigOf(c, nil, nil, nil, nil)
	if err := store.CheckNoBackups(ctx); err != nil {
		return "", err
	}
	return "", disk.PermitBootstrap(c.Data)
}

var errNotLoaded = errors.New("the settings name no data directory: get them from config.Load")

// checkStart returns the value of storesvr.Config.MayHaveLostData. It refuses a single node that has neither
// data nor a valid permit, before that creates any file: its volume may only be missing. A node with peers
// starts, because they may have the Set's data. So does a pod of the Helm chart that lists only itself, because
// only a running pod can be opened.
func checkStart(c *config.StoreSvr, hasPeers bool, binary string, log *zap.Logger) (mayHaveLostData bool, err error) {
	if c.Data == "" {
		return false, errNotLoaded
	}
	if !c.Bootstrap || len(c.Directory) > 0 {
		return true, nil
	}
	permitted, err := checkPermit(c)
	if permitted {
		return false, nil
	}
	if used, err := disk.HasData(c.Data); used {
		return true, err
	}
	switch {
	case errors.Is(err, storesvr.ErrHasExisted), errors.Is(err, disk.ErrPermitExpired):
		log.Warn("the permit of "+binary+" create is ignored", zap.Error(err))
	case err != nil: // The next start may find out, whereas a Set that has started closed needs an operator.
		return true, fmt.Errorf("a new cluster cannot start: %w", err)
	}
	if hasPeers {
		log.Warn("this node has no data, and "+binary+" create was not run within a day: it copies the data of its peers or, if they have none either, "+
			"the Set starts closed; "+status.NewClusterRemedy, zap.String("data", c.Data))
		return true, nil
	}
	rejoin := "set join to them"
	if binary == "storesvr" {
		rejoin = "turn bootstrap off"
	}
	create := "only for a new cluster, first run " + binary + " create with the same settings"
	if errors.Is(err, storesvr.ErrHasExisted) {
		create = "its backups show that the cluster is not new"
	} else if err != nil {
		create += ", because the last permit has expired"
	}
	return true, fmt.Errorf("%w in %s: if it has run before, mount its volume or correct the data setting; if other nodes have the data, %s; "+
		"if the data is lost, run %s recover --backup as in %s; %s", ErrNoData, c.Data, rejoin, binary, status.RecoveryRunbook, create)
}

// backupSearchTimeout limits how long a start with a permit waits for the bucket.
const backupSearchTimeout = 30 * time.Second

// checkPermit reports whether the node may bootstrap a new cluster. It searches for backups again, because the
// cluster may have served from another volume since Create.
func checkPermit(c *config.StoreSvr) (permitted bool, err error) {
	if found, err := disk.MayBootstrap(c.Data); !found {
		return false, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), backupSearchTimeout)
	defer cancel()
	store := storeConfigOf(c, nil, nil, nil, nil)
	err = store.CheckNoBackups(ctx)
	return err == nil, err
}

// dataOfAnotherNode returns a directory next to the store's or inside it that is named after the node whose
// data it holds, as with the package, the image and seqsvr init. One that was renamed has been set aside, and
// one that is in use belongs to a node that still serves its own counters. The parent counts under any name.
func dataOfAnotherNode(c *config.StoreSvr) (string, disk.Identity) {
	own, _ := filepath.Abs(c.Data)
	parent := filepath.Dir(own)
	candidates := []string{parent}
	for _, folder := range []string{parent, own} {
		entries, _ := os.ReadDir(folder) // One that cannot be listed is absent, or not the node's own.
		for _, e := range entries {
			candidates = append(candidates, filepath.Join(folder, e.Name()))
		}
	}
	for _, dir := range candidates {
		id, _, err := disk.LoadIdentity(dir)
		setAside := dir != parent && id.Node != filepath.Base(dir)
		if err != nil || id.ClusterID == "" || setAside || inUse(dir) {
			continue
		}
		if filepath.Dir(dir) != parent || !namedApart(c.Cluster, id.Cluster) {
			return dir, id
		}
	}
	return "", disk.Identity{}
}

// namedApart reports whether two clusters were given different names on purpose. The default name shows no
// purpose: it comes and goes when one configuration file replaces another.
func namedApart(a, b string) bool {
	return a != b && a != config.DefaultCluster && b != config.DefaultCluster
}

// inUse reports whether a store has locked the directory. A store that is just starting waits for this probe.
func inUse(dir string) bool {
	f, err := os.Open(filepath.Join(dir, format.LockFile))
	if err != nil {
		return false
	}
	defer f.Close()
	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}
