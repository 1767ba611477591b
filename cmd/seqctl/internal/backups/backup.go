package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

type backupJSON struct {
	File     string `json:"file"`
	Set      string `json:"set"`
	Keys     uint64 `json:"keys"`
	Checksum string `json:"checksum"`
	Bytes    int64  `json:"bytes,omitempty"`
	// Made is the time of the backup. The backup covers every number issued before then.
	Made     string `json:"made,omitempty"`
	PeakRate uint64 `json:"peak_rate,omitempty"`
	// Cluster and ClusterID say whose backup it is.
	Cluster   string `json:"cluster,omitempty"`
	ClusterID string `json:"cluster_id,omitempty"`
}

func BackupCommand(a *app.App) *cobra.Command {
	var dir, set string
	c := &cobra.Command{
		Use:   "backup FILE [--data DIR]",
		Short: "Write a point-in-time backup of all counters while the cluster runs",
		Long: `Write a point-in-time backup of all counters while the cluster runs. Each Set has its
own file: with several Sets they are FILE.s1, FILE.s2 and so on. An existing file is
replaced once the new backup is complete. If that file is ahead of the new backup, or from
another Set or cluster, it is kept, and the command fails. With "-" or a pipe as FILE, one
Set's backup is sent there, and the summary to standard error.

With --data the backup is read from the data directory of a stopped store, such as
the last surviving one. The directory is not modified.`,
		Example: `  seqctl backup /backups/chat.seqbackup
  seqctl backup what-is-left.seqbackup --data /var/lib/seqsvr/s2`,
		Args: oneFile,
		RunE: func(c *cobra.Command, args []string) error {
			if bucket.IsURL(args[0]) {
				return cli.Usagef("this command writes a local file: for backups in a bucket, give the nodes the setting backup_url")
			}
			if dir != "" {
				return backupDir(c.Context(), a, args[0], dir)
			}
			return backupSets(c.Context(), a, args[0], set)
		},
	}
	c.Flags().StringVar(&set, "set", "", "back up only this Set, to FILE without a suffix")
	c.Flags().StringVar(&dir, "data", "", "data directory of a stopped store")
	return c
}

var oneFile = app.One("the name of one file")

func backupDir(ctx context.Context, a *app.App, path, dir string) error {
	scratch := filepath.Dir(path)
	if isStream(path) {
		scratch = os.TempDir()
	}
	if err := deliver(ctx, a, path, func(w io.Writer) error { return backup.WriteFromDir(w, dir, scratch) }); err != nil {
		return fmt.Errorf("no backup was made of %s: %w", dir, app.OneLine(err))
	}
	return nil
}

// backupSets saves every Set that it can, and then reports the others.
func backupSets(ctx context.Context, a *app.App, file, only string) error {
	found, err := allsets.AwaitLeaders(ctx, a, only)
	if err != nil {
		return err
	}
	count := len(found.Ready) + len(found.Down)
	if count > 1 && isStream(file) {
		return cli.Usagef("%s can take only one backup, and each Set has its own: pass --set, or name a file", file)
	}
	if !a.JSON() {
		slices.SortFunc(found.Ready, func(x, y answers.Set) int { return brief.CompareNames(x.Name, y.Name) })
	}
	failures := found.Down
	for i := range found.Ready {
		s, path := &found.Ready[i], file
		if count > 1 {
			path += "." + s.Name
		}
		if err := backupSet(ctx, a, s, path); err != nil {
			failures = append(failures, fmt.Errorf("no backup of set %s was made: %w", s.Name, app.OneLine(err)))
		}
	}
	err = brief.Errors(failures)
	if err != nil && count > 1 {
		return fmt.Errorf("only %d of %d Sets were saved: %w", count-len(failures), count, app.OneLine(err))
	}
	return err
}

func backupSet(ctx context.Context, a *app.App, s *answers.Set, path string) error {
	if s.Closed != "" {
		return errors.New("it is closed, so its counters may be missing or stale: recover or reopen it first")
	}
	return deliver(ctx, a, path, func(w io.Writer) error { return operations.FetchBackup(ctx, a, s, &seqpb.BackupRequest{}, w) })
}

func describe(c *recovery.Copy) backupJSON {
	return backupJSON{
		File: c.Name, Set: c.Set, Keys: c.Keys, Checksum: c.Checksum, Bytes: c.Bytes, Made: c.Made.Format(time.RFC3339), PeakRate: c.PeakRate(),
		Cluster: c.Meta.Genesis.Cluster, ClusterID: c.ID(),
	}
}
