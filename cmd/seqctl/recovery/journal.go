package recovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

// journalName is the file, next to the backups, that lists the restores made from them.
// If a restored cluster is lost before its first backup, nothing else remembers them.
const journalName = ".seqsvr-restores.json"

// journalEntry is one restore.
type journalEntry struct {
	TimeMS int64 `json:"time_ms"`
	// Cluster is the name in the backup, and TargetID the ID of the cluster that received it.
	Cluster  string `json:"cluster"`
	TargetID string `json:"target_id"`
	// Margin excludes what was carried over from other entries.
	Margin int64 `json:"margin"`
	// Reopened is set if a closed Set was opened, so that ID generators withheld capacity.
	Reopened bool `json:"reopened"`
}

// journal is the union of the journal files of some backups.
type journal struct {
	paths   []string
	entries []journalEntry
}

func readJournal(backups []string) (j journal, err error) {
	for _, file := range backups {
		if target, err := filepath.EvalSymlinks(file); err == nil {
			file = target
		}
		path := filepath.Join(filepath.Dir(file), journalName)
		if slices.Contains(j.paths, path) {
			continue
		}
		j.paths = append(j.paths, path)
		entries, err := readEntries(path)
		if err != nil {
			return j, fmt.Errorf("read the restore journal %s: %w: nothing was advanced: repair it, or move it aside to ignore earlier restores", path, err)
		}
		for _, e := range entries {
			j.put(e)
		}
	}
	return j, nil
}

func readEntries(path string) (entries []journalEntry, err error) {
	text, err := files.ReadSettings(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &entries)
	}
	if err == nil && slices.ContainsFunc(entries, func(e journalEntry) bool { return e.Margin < 1 }) {
		err = errors.New("an entry has no positive margin")
	}
	return entries, err
}

// put adds a restore, or raises its margin.
func (j *journal) put(e journalEntry) {
	for i := range j.entries {
		if old := &j.entries[i]; old.TimeMS == e.TimeMS && old.TargetID == e.TargetID {
			old.Margin = max(old.Margin, e.Margin)
			return
		}
	}
	j.entries = append(j.entries, e)
}

func (j *journal) write() (err error) {
	for _, path := range j.paths {
		err = errors.Join(err, backup.File(path, func(w io.Writer) error { return json.NewEncoder(w).Encode(j.entries) }))
	}
	return err
}

// missedBy lists the restores that happened after any of the backups was made.
func (j *journal) missedBy(files []backup.Summary) (missed []journalEntry) {
	for _, e := range j.entries {
		if slices.ContainsFunc(files, e.follows) {
			missed = append(missed, e)
		}
	}
	return missed
}

func (e journalEntry) follows(f backup.Summary) bool {
	if e.Cluster != f.Meta.Genesis.Cluster || slices.Contains(f.Meta.Recovery.Restores, e.TimeMS) {
		return false
	}
	return e.TimeMS >= f.Made.Add(-clocksDiffer).UnixMilli()
}
