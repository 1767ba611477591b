package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/copies"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/backupstream"
	"github.com/seqsvr/seqsvr/cmd/seqctl/operations"
	"github.com/seqsvr/seqsvr/internal/bucket"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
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
}

func BackupCommand(a *app.App) *cobra.Command {
	var dir, set string
	c := &cobra.Command{
		Use:   "backup FILE [--data DIR]",
		Short: "Write a point-in-time backup of all counters while the cluster runs",
		Long: `Write a point-in-time backup of all counters while the cluster runs. Each Set has its
own file: with several Sets they are FILE.s1, FILE.s2 and so on. An existing file is
replaced once the new backup is complete, and the command says so.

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
	err := writeBackup(a, path, func(w io.Writer) error { return backup.WriteFromDir(w, dir, filepath.Dir(path)) })
	if err != nil {
		return fmt.Errorf("no backup was made of %s: %w", dir, app.OneLine(err))
	}
	return verifyAndReport(ctx, a, path)
}

func backupSets(ctx context.Context, a *app.App, file, only string) error {
	list, err := operations.AllSets(ctx, a, only)
	if err != nil {
		return err
	}
	var closed []string
	for i := range list {
		s := &list[i]
		if s.Closed != "" {
			closed = append(closed, s.Name)
			continue
		}
		path := file
		if len(list) > 1 {
			path += "." + s.Name
		}
		err := writeBackup(a, path, func(w io.Writer) error {
			return operations.AtSet(ctx, a, s, func(ctx context.Context, conn *rpc.AdminConn) (*seqpb.Refusal, error) {
				return backupstream.Fetch(ctx, conn, &seqpb.BackupRequest{}, w)
			})
		})
		if err != nil {
			return fmt.Errorf("no backup of set %s was made: %w", s.Name, app.OneLine(err))
		}
		if err := verifyAndReport(ctx, a, path); err != nil {
			return err
		}
	}
	if closed != nil {
		return fmt.Errorf("no backup of set %s was made: it is closed, so its counters may be missing or stale: restore or reopen it first", strings.Join(closed, ", "))
	}
	return nil
}

// writeBackup reports a file that it replaces. It does not refuse, because scheduled backups write
// to the same name each time.
func writeBackup(a *app.App, path string, content func(io.Writer) error) error {
	old, absent := os.Lstat(path)
	if absent == nil && old.IsDir() {
		return fmt.Errorf("%s is a directory: name a file", path)
	}
	if err := backup.File(path, content); err != nil {
		return err
	}
	if absent == nil {
		fmt.Fprintf(a.Err, "note: replaced %s, which had %d bytes and was written at %s\n", path, old.Size(), old.ModTime().UTC().Format(time.RFC3339))
	}
	return nil
}

// verifyAndReport reads a new backup back, as a restore would, and prints its summary.
func verifyAndReport(ctx context.Context, a *app.App, path string) error {
	c, err := readBackup(ctx, path)
	if err != nil {
		return err
	}
	if err := checkWasOpen(path, &c.Summary); err != nil {
		fmt.Fprintf(a.Err, "warning: %v\n", err)
	}
	if j := describe(c); !a.AsJSON(j) {
		fmt.Fprintf(&a.Out, "%s  set %s, %d keys, %d bytes, as of %s\n", j.File, j.Set, j.Keys, j.Bytes, j.Made)
	}
	return nil
}

// checkWasOpen rejects a backup taken while the Set was closed (not serving). Its counters may be
// older than its timestamp suggests.
func checkWasOpen(path string, s *backup.Summary) error {
	if s.Meta.Closed == "" {
		return nil
	}
	return fmt.Errorf("%s was taken while set %s was closed, so its counters may be missing or stale: "+
		"use an earlier backup, or restore it with a --margin above every number that a key may have reached", path, s.Set)
}

func readBackup(ctx context.Context, path string) (*copies.Copy, error) {
	c, err := copies.ReadNamed(ctx, path)
	if errors.Is(err, fs.ErrNotExist) {
		if ofSets, _ := filepath.Glob(path + ".*"); len(ofSets) > 0 {
			err = fmt.Errorf("there is no %s: each Set has a file of its own: use %s", path, strings.Join(ofSets, " "))
		}
	}
	return c, err
}

func describe(c *copies.Copy) backupJSON {
	return backupJSON{File: c.Name, Set: c.Set, Keys: c.Keys, Checksum: c.Checksum, Bytes: c.Bytes, Made: c.Made.Format(time.RFC3339), PeakRate: c.PeakRate()}
}

func VerifyCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "verify FILE-OR-DIR",
		Short: "Verify a backup, or the data directory of a stopped store",
		Long: `Verify a backup, or the data directory of a stopped store. A backup can be named by an
s3:// URL. That of a folder stands for each Set's newest backup in it.`,
		Example: `  seqctl verify /backups/chat.seqbackup
  seqctl verify s3://backups/chat
  seqctl verify /var/lib/seqsvr/s2`,
		Args: oneFile,
		RunE: func(c *cobra.Command, args []string) error {
			names, err := copies.Expand(c.Context(), args, "", nil)
			for _, name := range names {
				err = errors.Join(err, verify(c.Context(), a, name))
			}
			return err
		},
	}
}

func verify(ctx context.Context, a *app.App, name string) (err error) {
	var j backupJSON
	if st, missing := os.Stat(name); missing == nil && st.IsDir() {
		j, err = verifyDir(name)
	} else {
		var c *copies.Copy
		if c, err = readBackup(ctx, name); err == nil {
			j, err = describe(c), checkWasOpen(name, &c.Summary)
		}
	}
	if err != nil || a.AsJSON(j) {
		return err
	}
	fmt.Fprintf(&a.Out, "%s  good: set %s, %d keys, checksum %s", j.File, j.Set, j.Keys, j.Checksum)
	if j.Made != "" {
		fmt.Fprintf(&a.Out, ", as of %s, peak rate %d per second", j.Made, j.PeakRate)
	}
	fmt.Fprintln(&a.Out)
	return nil
}

// verifyDir checks a store's files and counts its keys, including those in Raft log entries that
// were not applied yet.
func verifyDir(dir string) (backupJSON, error) {
	rep, err := disk.Verify(dir)
	j := backupJSON{File: dir, Set: rep.Identity.Set, Keys: rep.Keys, Checksum: rep.Checksum}
	if err != nil || rep.LogLast <= rep.Applied {
		return j, err
	}
	if rep, err = raftnode.VerifyReplayed(dir); err != nil {
		return j, fmt.Errorf("replay the log of %s: %w", dir, err)
	}
	j.Keys, j.Checksum = rep.Keys, rep.Checksum
	return j, nil
}
