package storesvr

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
)

// ErrHasExisted is wrapped by the error of CheckNoBackups if it has found a backup.
var ErrHasExisted = errors.New("this cluster has existed before")

// CheckNoBackups returns an error if BackupDir or BackupURL shows that the cluster has existed before, or
// cannot be read. Such a cluster must not be declared new.
func (c *Config) CheckNoBackups(ctx context.Context) error {
	found, err := c.findLocalBackup()
	if err != nil {
		return fmt.Errorf("it is unknown whether backup_dir has backups of this cluster (%w): make it readable", err)
	}
	if found == "" && c.BackupURL != "" {
		if found, err = c.findUploadedBackup(ctx); err != nil {
			return fmt.Errorf("it is unknown whether backup_url has backups of this cluster (%w): make the bucket readable", err)
		}
	}
	if found == "" {
		return nil
	}
	return fmt.Errorf("the backup %s shows that %w: to continue its counters, %s; to start again at 1, "+
		"set a new backup_dir and backup_url (the Helm chart fixes backup_dir, so delete its backups claims)",
		found, ErrHasExisted, status.RecoverRemedy)
}

// findLocalBackup returns the path of a backup, or "". A cluster of another name may share the directory,
// unless it has used this node's name. A backup of any Set counts, because every Set is younger than the first.
func (c *Config) findLocalBackup() (string, error) {
	entries, err := os.ReadDir(c.BackupDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	for _, e := range entries {
		name, path := e.Name(), filepath.Join(c.BackupDir, e.Name())
		if strings.HasPrefix(name, backup.FilePrefix(c.Set, c.ID)) {
			return path, nil
		}
		if !e.Type().IsRegular() && e.Type() != fs.ModeSymlink || !strings.Contains(name, backup.Suffix) {
			continue
		}
		head, _, err := backup.HeadOf(path)
		if err == nil && head.Meta.Genesis.Cluster == c.Cluster || err != nil && strings.HasPrefix(name, c.Set+"-") {
			return path, nil
		}
	}
	return "", nil
}

// findUploadedBackup returns the URL of a backup, or "". Those of any node count, because replacements may have
// new names, and so does any other backup, because each cluster has a folder of its own. A bucket that does
// not exist is an error, because its name may be misspelled.
func (c *Config) findUploadedBackup(ctx context.Context) (string, error) {
	url, err := bucket.Parse(c.BackupURL)
	if err != nil {
		return "", err
	}
	folder, err := bucket.Open(url)
	if err != nil {
		return "", err
	}
	defer folder.Close()
	names, err := folder.List(ctx)
	for _, name := range names {
		if strings.Contains(name, backup.Suffix) {
			return url.Join(name).Plain(), nil
		}
	}
	return "", err
}
