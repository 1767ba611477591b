package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// source is a backup file from which the Set could be recovered.
type source struct {
	path     string
	genesis  state.Genesis
	progress status.Progress
	// summary is nil until the whole file has been verified.
	summary *backup.Summary
}

// chooseSource returns the verified backup to recover from: the --backup file, or else a backup made
// from the node's own data. If backup_dir holds a newer one, it returns that.
func (r *recovery) chooseSource(out io.Writer) (*source, error) {
	scheduled, err := r.listBackupDir(out)
	if err != nil {
		return nil, err
	}
	chosen, err := r.requestedSource(scheduled)
	if err != nil {
		return nil, err
	}
	if g := chosen.genesis; g.Cluster != r.Store.Cluster || g.Set != r.Store.Set {
		return nil, fmt.Errorf("the data is from Set %s of cluster %s, but this node is configured for Set %s of %s", g.Set, g.Cluster, r.Store.Set, r.Store.Cluster)
	}
	requested := chosen
	for _, s := range scheduled {
		if s.progress.NewerThan(chosen.progress) {
			chosen = s
		}
	}
	if chosen != requested {
		if err := chosen.verify(); err != nil {
			return nil, fmt.Errorf("backup_dir has newer data that cannot be read: %w: pass another node's newest backup with --backup, "+
				"or move that file aside and pass a --margin that covers the growth since the older data", err)
		}
		fmt.Fprintf(out, "using %s, which is newer than %s\n", chosen.path, cmp.Or(r.backup, "the data in "+r.Store.Data))
	}
	return chosen, checkOtherBootstraps(out, chosen, scheduled)
}

// requestedSource returns the source that the command line asks for.
func (r *recovery) requestedSource(scheduled []*source) (*source, error) {
	own, err := r.salvage()
	if r.backup == "" && err != nil {
		remedy := "use another node, or pass the newest backup with --backup"
		if len(scheduled) > 0 {
			remedy += ", such as " + scheduled[len(scheduled)-1].path
		}
		return nil, fmt.Errorf("the data in %s cannot be recovered: %w: %s", r.Store.Data, err, remedy)
	}
	if r.backup == "" {
		return own, nil
	}
	ownUsable := err == nil && own.summary.Meta.Closed == ""
	given, err := openSource(r.backup)
	if err != nil {
		return nil, err
	}
	if ownUsable && own.newerThan(given) {
		return nil, fmt.Errorf("%s has newer data than the backup: omit --backup to recover from it, or move that directory aside", r.Store.Data)
	}
	return given, nil
}

// salvage makes a backup from the node's own data.
func (r *recovery) salvage() (*source, error) {
	path := filepath.Join(r.Store.Data, salvageFile)
	if err := backup.File(path, func(w io.Writer) error { return backup.WriteFromDir(w, r.Store.Data, r.Store.Data) }); err != nil {
		return nil, err
	}
	own, err := openSource(path)
	if err == nil && status.AwaitsRestore(own.summary.Meta.Closed) {
		return nil, errors.New("it was bootstrapped empty")
	}
	return own, err
}

// listBackupDir returns this Set's backups in backup_dir, whichever node or command wrote them.
func (r *recovery) listBackupDir(out io.Writer) (found []*source, err error) {
	dir := r.Store.BackupDir
	if dir == "" {
		return nil, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("backup_dir may hold newer data, but cannot be read: %w", err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") { // an unfinished backup, or the restore journal
			continue
		}
		s := &source{path: filepath.Join(dir, e.Name())}
		err := s.readHead()
		switch {
		case err != nil && strings.Contains(e.Name(), ".seqbackup"):
			fmt.Fprintf(out, "assuming that an unreadable backup is not the newest: %v\n", err)
		case err == nil && s.genesis.Cluster == r.Store.Cluster && s.genesis.Set == r.Store.Set:
			found = append(found, s)
		}
	}
	return found, nil
}

// checkOtherBootstraps fails if a later backup is from an unrelated bootstrap of the Set, as after
// seqctl restore into a new cluster. Only an operator can tell which of the two is in use.
func checkOtherBootstraps(out io.Writer, chosen *source, scheduled []*source) error {
	var other *source
	for _, s := range scheduled {
		if s.progress.Related(chosen.progress) || s.verify() != nil {
			continue
		}
		other = s
		if s.newerThan(chosen) {
			return fmt.Errorf("%s is newer, but from another bootstrap (cluster ID %s, not %s): if it belongs to another cluster or a mistaken bootstrap, "+
				"move it out of backup_dir; pass it with --backup only if that bootstrap has served this Set's keys since", s.path, s.genesis.ClusterID, chosen.genesis.ClusterID)
		}
	}
	if other != nil {
		fmt.Fprintf(out, "warning: %s is from another bootstrap (cluster ID %s, not %s), and its counters are not used: they repeat unless they were restored into this one\n",
			other.path, other.genesis.ClusterID, chosen.genesis.ClusterID)
	}
	return nil
}

// newerThan compares two verified sources. It uses their clocks only if they share no history.
func (s *source) newerThan(other *source) bool {
	if s.progress.Related(other.progress) {
		return s.progress.NewerThan(other.progress)
	}
	return s.summary.Made.After(other.summary.Made)
}

func openSource(path string) (*source, error) {
	s := &source{path: path}
	if err := s.verify(); err != nil {
		return nil, err
	}
	return s, s.readHead()
}

// verify reads the whole file and sets s.summary.
func (s *source) verify() error {
	f, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer f.Close()
	summary, err := backup.Read(f, nil)
	if err != nil {
		return fmt.Errorf("%s: %w", s.path, err)
	}
	// A recovery raises all counters, so measure the data's age from the last recovery if that is
	// later.
	if times := summary.Meta.Recovery.Restores; len(times) > 0 && time.UnixMilli(slices.Max(times)).After(summary.Made) {
		summary.Made = time.UnixMilli(slices.Max(times)).UTC()
	}
	s.summary = &summary
	return nil
}

// readHead reads only the metadata at the start of the file.
func (s *source) readHead() error {
	f, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer f.Close()
	r := bufio.NewReader(f)
	if _, err = r.ReadSlice('\n'); err == nil { // skip the backup's header line
		_, err = snapshots.Read(r, headSink{s})
	}
	if !errors.Is(err, errHeadRead) {
		return fmt.Errorf("%s: %w", s.path, err)
	}
	return nil
}

var errHeadRead = errors.New("the metadata has been read")

// headSink is a snapshots.Sink that stops reading after the metadata.
type headSink struct{ *source }

func (h headSink) Head(applied uint64, m *state.Meta) error {
	h.genesis = m.Genesis
	h.progress = status.Progress{BootstrapID: cmp.Or(m.Genesis.Founding, m.Genesis.ClusterID), Floor: uint64(m.Untouched), Applied: applied}
	return errHeadRead
}

func (headSink) Record(terms.Key, state.Record, []state.Gap) error { return nil }
func (headSink) Finish() error                                     { return nil }
