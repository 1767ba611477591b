package tiers

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk"
)

// CloseIfBackedUp makes a store bootstrap its Set closed if its backup directory has backups of its
// own. They mean that the cluster has issued numbers before. If every node has lost its data, the
// cluster must wait for a restore instead of restarting the counters at 1.
//
// The running store searches the bucket itself, because that can take any length of time.
func CloseIfBackedUp(c *node.StoreConfig) {
	if !c.Bootstrap || !directoryHasBackups(c) {
		return
	}
	_, hasData, err := disk.LoadIdentity(c.Dir)
	if err != nil {
		return // The start fails with this error. Unreadable data is not absent.
	}
	if c.FoundClosed = true; !hasData {
		c.Logger.Warn("this node has backups but no data: unless its peers have the data, the cluster waits for seqctl restore or seqsvr recover; "+
			"to start again at 1, remove both the data and the backups", zap.String("data", c.Dir), zap.String("backups", c.BackupDir))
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
