package tiers

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/bucket"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk"
)

// bucketWait is how long a store without data waits to learn whether the bucket has backups.
const bucketWait = 2 * time.Second

// CloseIfBackedUp makes a store bootstrap its Set closed if it finds backups of its own. They mean
// that the cluster has issued numbers before. If every node has lost its data, the cluster must wait
// for a restore instead of restarting the counters at 1.
func CloseIfBackedUp(c *node.StoreConfig) {
	if !c.Bootstrap {
		return
	}
	id, hasData, err := disk.LoadIdentity(c.Dir)
	if err != nil {
		return // The start fails with this error. Unreadable data is not absent.
	}
	where := ""
	if directoryHasBackups(c) {
		where = c.BackupDir
	} else if c.BackupURL != "" && !id.Joined && bucketHasBackups(c) {
		where = c.BackupURL
	}
	if where == "" {
		return
	}
	if c.FoundClosed = true; !hasData {
		c.Logger.Warn("this node has backups but no data: unless its peers have the data, the cluster waits for seqctl restore or seqsvr recover; "+
			"to start again at 1, remove both the data and the backups", zap.String("data", c.Dir), zap.String("backups", where))
	}
}

// directoryHasBackups counts a directory that cannot be read as one that has some.
func directoryHasBackups(c *node.StoreConfig) bool {
	entries, err := os.ReadDir(c.BackupDir)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), backup.FilePrefix(c.Set, c.ID)) })
}

// bucketHasBackups looks for the backups of any node of the Set, because replacements may have new names.
func bucketHasBackups(c *node.StoreConfig) bool {
	names, err := listBucket(c.BackupURL)
	if err != nil {
		c.Logger.Warn("cannot tell whether the bucket has backups: if this cluster replaces a lost one, stop it, and start it on empty directories with found_closed",
			zap.String("backup_url", c.BackupURL), zap.Error(err))
	}
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, c.Set+"-") })
}

func listBucket(url string) ([]string, error) {
	u, err := bucket.Parse(url)
	if err != nil {
		return nil, err
	}
	folder, err := bucket.Open(u)
	if err != nil {
		return nil, err
	}
	defer folder.Close()
	ctx, cancel := context.WithTimeout(context.Background(), bucketWait)
	defer cancel()
	return folder.List(ctx)
}
