package backup

import (
	"os"
	"slices"
	"strings"
	"time"
)

// This file names a store's backups, and decides which of them to delete.

const (
	// Suffix ends the name of every backup.
	Suffix = ".seqbackup"
	// TimeLayout is the format of the time in a name. Names therefore sort by time.
	TimeLayout = "20060102T150405Z"
)

// Retention applies to the backups of one store. Their names are Prefix, a time and Suffix.
type Retention struct {
	Prefix string
	// Every is the interval of the schedule. Keep is how many scheduled backups are kept, and how many
	// of those that a change has triggered in between.
	Every time.Duration
	Keep  int
}

// Name returns the name of a backup that is made at the given time.
func (p Retention) Name(made time.Time) string {
	return p.Prefix + made.UTC().Format(TimeLayout) + Suffix
}

// Time returns the time in the name of one of the store's backups. Matching the prefix is not enough,
// because the prefix of store "n1" also matches the names of store "n1-2".
func (p Retention) Time(name string) (made time.Time, own bool) {
	rest, own := strings.CutPrefix(name, p.Prefix)
	made, err := time.Parse(TimeLayout+Suffix, rest)
	return made, own && err == nil
}

// Files returns the names of the store's backups in a directory, oldest first.
func (p Retention) Files(dir string) (names []string) {
	entries, _ := os.ReadDir(dir) // If the directory is unusable, the store's own backups fail and report it.
	for _, e := range entries {
		if _, own := p.Time(e.Name()); own {
			names = append(names, e.Name())
		}
	}
	return names
}

// TimeIn returns the time in the name of any store's backup, or the zero time.
func TimeIn(name string) time.Time {
	made, _ := time.Parse(TimeLayout+Suffix, name[strings.LastIndex(name, "-")+1:])
	return made
}

// Expired returns the names to delete, now that the backup with the name newest has been made.
//
// A backup counts as scheduled if a whole interval has passed since the last scheduled one. However
// many are triggered, the scheduled ones therefore reach back as far as they would alone. The first one
// also tells how far back the triggered ones are worth keeping.
func (p Retention) Expired(names []string, newest string) (expired []string) {
	// Names have whole seconds, and a follower dates a backup by its last contact with the leader.
	interval := p.Every - min(2*time.Second, p.Every/2)
	var scheduled, triggered, future []string
	var last time.Time
	for _, name := range slices.Sorted(slices.Values(names)) {
		switch made, own := p.Time(name); {
		case !own:
		case name > newest:
			future = append(future, name)
		case last.IsZero() || made.Sub(last) >= interval:
			scheduled, last = append(scheduled, name), made
		default:
			triggered = append(triggered, name)
		}
	}
	// Backups with future times were made while the clock was wrong. They go first.
	scheduled = append(future, scheduled...)
	expired = slices.Clone(scheduled[:max(0, len(scheduled)-p.Keep)])
	oldestKept := ""
	if len(expired) > len(future) {
		oldestKept = scheduled[len(expired)]
	}
	for i, name := range triggered {
		if i < len(triggered)-p.Keep || name < oldestKept {
			expired = append(expired, name)
		}
	}
	return expired
}
