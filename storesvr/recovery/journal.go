package recovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/storesvr/backup"
)

// UnrecordedAdvice names the remedy for an earlier recovery or reopening that neither the data nor the journal has.
const UnrecordedAdvice = `"Repeated recoveries" in docs/operate/recovery.md`

// JournalEntry is the journal's record of one restore from a backup.
type JournalEntry struct {
	TimeMS int64 `json:"time_ms"`
	// Cluster is the name of the backed-up cluster. TargetID is the ID of the cluster that it was
	// restored into.
	Cluster  string `json:"cluster"`
	TargetID string `json:"target_id"`
	// Margin is this restore's own safety margin, which it added to every counter. It does not
	// include the margins of earlier restores.
	Margin int64 `json:"margin"`
	// Reopened is true if the restore put a closed (non-serving) Set back into service. ID
	// generators then avoid IDs that may have been used before the restore.
	Reopened bool `json:"reopened"`
	// Sets names the Sets that the restore changed. Without it, the entry concerns all Sets.
	Sets []string `json:"sets,omitempty"`
	// Exports has the modification times of the files of --counters, in Unix nanoseconds.
	Exports []int64 `json:"exports,omitempty"`
	// Pending identifies the closed data that the restore is about to open, until it has finished. A crash can
	// leave it set although the Sets serve, so the files may be taken again only for that same data.
	Pending []string `json:"pending,omitempty"`
}

// Journal lists earlier restores, merged from the journal files in one or more backup directories.
type Journal struct {
	Paths   []string
	entries []JournalEntry
}

// ReadJournal reads the journals that lie next to the given backup files.
func ReadJournal(backups []string) (j Journal, err error) {
	for _, file := range backups {
		path := journalBeside(file)
		if slices.Contains(j.Paths, path) {
			continue
		}
		j.Paths = append(j.Paths, path)
		entries, err := readEntries(path)
		if err != nil {
			return j, fmt.Errorf("read the restore journal %s: %w: nothing was advanced: repair it; "+
				"or move it aside, and follow %s", path, err, UnrecordedAdvice)
		}
		for _, e := range entries {
			j.Put(e)
		}
	}
	return j, nil
}

func readEntries(path string) (entries []JournalEntry, err error) {
	text, err := readJournalFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &entries)
	}
	if err == nil && slices.ContainsFunc(entries, func(e JournalEntry) bool { return e.Margin < 1 }) {
		err = errors.New("an entry has no positive margin")
	}
	return entries, err
}

// Put adds an entry to the journal. If the same restore is already recorded, the larger margin is
// kept.
func (j *Journal) Put(e JournalEntry) {
	for i := range j.entries {
		if old := &j.entries[i]; old.TimeMS == e.TimeMS && old.TargetID == e.TargetID {
			if old.Margin = max(old.Margin, e.Margin); e.Pending == nil {
				old.Pending = nil
			}
			return
		}
	}
	j.entries = append(j.entries, e)
}

// RepairAdvice says what to do about margins that are too large to be right.
func (j *Journal) RepairAdvice() string {
	return "repair the journal: give each entry the margin that its restore printed, in " + strings.Join(j.Paths, " and ")
}

// CheckWritable refuses a restore that could not be recorded. Another restore of the same backups would not know
// of it, and would repeat its numbers.
func (j *Journal) CheckWritable() error {
	if err := j.Write(); err != nil {
		return fmt.Errorf("%w: nothing was changed: make that place writable, or copy the backups and any %s "+
			"to a writable directory, and name that", err, journalName)
	}
	return nil
}

// Write replaces all of the journal files.
func (j *Journal) Write() error {
	text, err := json.Marshal(append([]JournalEntry{}, j.entries...))
	if err != nil {
		return err
	}
	for _, path := range j.Paths {
		if err := writeJournalFile(path, append(text, '\n')); err != nil {
			return fmt.Errorf("write the restore journal %s: %w", path, err)
		}
	}
	return nil
}

// MissedBy returns the recorded restores that are newer than at least one of the given backups.
func (j *Journal) MissedBy(files []backup.Summary) (missed []JournalEntry) {
	for _, e := range j.entries {
		if slices.ContainsFunc(files, e.follows) {
			missed = append(missed, e)
		}
	}
	return missed
}

func (e JournalEntry) follows(f backup.Summary) bool {
	if e.Cluster != f.Meta.Genesis.Cluster || slices.Contains(f.Meta.Recovery.Restores, e.TimeMS) {
		return false
	}
	return e.TimeMS >= f.Made.Add(-maxClockSkew).UnixMilli()
}

// Served returns the restores after which some Sets of a cluster may have issued numbers. The Sets are about to be
// restored in the cluster with the given ID. A restore into another cluster concerns them all, because that
// cluster may have divided the keys differently. unopened identifies their data as in JournalEntry.Pending, if that is
// known never to have served.
func (j *Journal) Served(cluster, targetID string, sets, unopened []string) (served []JournalEntry) {
	for _, e := range j.entries {
		isOther := func(id string) bool { return id == "" || !slices.Contains(e.Pending, id) }
		resumed := len(unopened) > 0 && !slices.ContainsFunc(unopened, isOther)
		changed := e.Sets == nil || slices.ContainsFunc(sets, func(set string) bool { return slices.Contains(e.Sets, set) })
		if e.Cluster == cluster && (e.TargetID != targetID || changed && !resumed) {
			served = append(served, e)
		}
	}
	return served
}
