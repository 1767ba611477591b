package tiers

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/retention"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
)

// CheckEarlierData looks on this machine for evidence that the Set has issued numbers before: backups, or
// the data of a node of another name. The Set must then wait for a restore instead of restarting its
// counters at 1. A single node refuses to start beside other data, because that data can serve again
// without a gap. A node with peers starts, because they may have the Set's data.
//
// The running store searches the bucket itself, because that can take any length of time.
func CheckEarlierData(c *node.StoreConfig) error {
	id, hasIdentity, err := disk.LoadIdentity(c.Dir)
	if !c.Bootstrap || c.FoundClosed || err != nil {
		return nil //nolint:nilerr // Unreadable data is not absent. The start fails with this error.
	}
	if id.ClusterID == "" {
		if err := checkNeighbors(c); err != nil {
			return err
		}
	}
	if directoryHasBackups(c) {
		if c.HasEarlierData = true; !hasIdentity {
			c.Logger.Warn("this node has backups but no data: unless its peers have the data, the cluster waits for seqctl restore or seqsvr recover; "+
				retention.StartAgain, zap.String("data", c.Dir), zap.String("backups", c.BackupDir))
		}
	}
	return nil
}

func checkNeighbors(c *node.StoreConfig) error {
	dir, other := dataOfAnotherNode(c)
	if dir == "" {
		return nil
	}
	if len(c.Peers) < 2 && len(c.Directory) == 0 {
		return cli.Usagef("%s has no data of its own, but %s has the data of node %s of cluster %s: to keep its counters, use that data, node and cluster "+
			"in the configuration; or run seqctl backup FILE --data %[2]s, start with found_closed, and run seqctl restore FILE; "+
			"to start again at 1, rename that directory, and set a new backup_dir and backup_url; "+
			"to run a second cluster on this machine, give it another parent directory for its data, and its own backup_dir", c.Dir, dir, other.Node, other.Cluster)
	}
	c.HasEarlierData = true
	c.Logger.Warn("this node has no data, but another node's data is next to it: unless its peers have the data, the Set waits for a restore; "+
		"to keep those counters, run seqctl backup FILE --data OTHER and seqctl restore FILE; "+
		retention.StartAgain+", after renaming the other directory too",
		zap.String("data", c.Dir), zap.String("other", dir))
	return nil
}

// concerns reports whether data of the named Set is evidence for the store. Every Set is younger than the
// first one, so the data of any of them shows that the first one has existed.
func concerns(c *node.StoreConfig, set string) bool { return set == c.Set || len(c.Directory) == 0 }

// dataOfAnotherNode returns a directory next to the store's or inside it that is named after the node whose
// data it holds, as with the package, the image and seqsvr init. One that was renamed has been set aside, and
// one that is in use belongs to a node that still serves its own counters. The parent counts under any name.
func dataOfAnotherNode(c *node.StoreConfig) (string, disk.Identity) {
	own, _ := filepath.Abs(c.Dir)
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
		if err != nil || id.ClusterID == "" || setAside || !concerns(c, id.Set) || inUse(dir) {
			continue
		}
		if filepath.Dir(dir) != parent || !namedApart(c.Cluster, id.Cluster) {
			return dir, id
		}
		c.Logger.Warn("the data next to this node's is another cluster's, so this cluster does not continue its counters",
			zap.String("other", dir), zap.String("other_cluster", id.Cluster))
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
	f, err := os.Open(filepath.Join(dir, files.LockFile))
	if err != nil {
		return false
	}
	defer f.Close()
	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

// directoryHasBackups counts a directory that cannot be read as one that has some. A cluster of another
// name may share the directory, unless it has used this node's name.
func directoryHasBackups(c *node.StoreConfig) bool {
	entries, err := os.ReadDir(c.BackupDir)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		name := e.Name()
		if strings.HasPrefix(name, backup.FilePrefix(c.Set, c.ID)) {
			return true
		}
		if !e.Type().IsRegular() && e.Type() != fs.ModeSymlink || !strings.Contains(name, retention.Suffix) {
			return false
		}
		s, err := readHead(filepath.Join(c.BackupDir, name))
		if err != nil {
			return strings.HasPrefix(name, c.Set+"-")
		}
		return s.Meta.Genesis.Cluster == c.Cluster && concerns(c, s.Set)
	})
}

func readHead(path string) (backup.Summary, error) {
	f, err := os.Open(path)
	if err != nil {
		return backup.Summary{}, err
	}
	defer f.Close()
	s, _, err := backup.ReadHead(f)
	return s, err
}
