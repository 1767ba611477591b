package status

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// A Set gets a unique bootstrap ID when it is created. Disaster recovery replaces that ID with
// TIMESTAMP-RANDOM~ORIGINAL_ID. The timestamp orders recoveries, and the original ID lets a store
// that missed the recovery recognize its Set.
const lineageSeparator = "~"

// Successor returns the bootstrap ID that replaces the given one after a disaster recovery.
func Successor(previous string, now time.Time) string {
	var sequence int64
	if Recovered(previous) {
		_, _ = fmt.Sscanf(previous, "%d-", &sequence)
	}
	return fmt.Sprintf("%015d-%.10s%s%s", max(sequence+1, now.UnixMilli()), rand.Text(), lineageSeparator, origin(previous))
}

func origin(id string) string { return id[strings.Index(id, lineageSeparator)+1:] }

// Recovered reports whether a bootstrap ID was assigned by a disaster recovery.
func Recovered(id string) bool { return strings.Contains(id, lineageSeparator) }

// Supersedes reports whether two bootstrap IDs belong to the same Set and the first is newer. A Set
// gets a new bootstrap ID with each disaster recovery.
func Supersedes(id, old string) bool {
	return Recovered(id) && origin(id) == origin(old) && (!Recovered(old) || id > old)
}

// unknownOriginPrefix marks a Set that was recovered without any of its data, which held its bootstrap ID.
const unknownOriginPrefix = "unknown-"

// UnknownOrigin returns an ID that stands for the lost one of such a Set.
func UnknownOrigin() string { return unknownOriginPrefix + rand.Text() }

// MayHaveReplaced reports whether a recovery has given a Set the first ID, and the loss of all data makes it impossible
// to tell whether the Set had the second.
func MayHaveReplaced(id, old string) bool {
	return Recovered(id) && (strings.HasPrefix(origin(id), unknownOriginPrefix) || strings.HasPrefix(origin(old), unknownOriginPrefix))
}

// Lineage remembers the recoveries that a node has heard of, so that it never returns to a
// bootstrap that one of them replaced. The zero value knows of none.
type Lineage struct {
	// newest maps each original bootstrap ID to the ID of its latest recovery.
	newest map[string]string
}

// Note records a bootstrap ID.
func (l *Lineage) Note(id string) {
	if !Recovered(id) || l.Superseded(id) {
		return
	}
	if l.newest == nil {
		l.newest = map[string]string{}
	}
	l.newest[origin(id)] = id
}

// Superseded reports whether a recorded ID supersedes the given one.
func (l *Lineage) Superseded(id string) bool { return Supersedes(l.newest[origin(id)], id) }

// Progress places a copy of a Set's data, such as a backup or a store's directory, in the Set's
// history. It involves no clock. A newer copy can have lower counters, if it stems from a recovery from
// old data.
type Progress struct {
	BootstrapID string
	// Floor is the value at which new counters start. Every restore and reopen increases it.
	Floor uint64
	// Applied is the Raft index of the copy. A rollback makes indexes repeat, so it orders only
	// copies with the same Floor.
	Applied uint64
}

// ProgressOf returns a copy's Progress. Data of the first release has no bootstrap ID.
func ProgressOf(clusterID, bootstrapID string, floor terms.Seq, applied uint64) Progress {
	return Progress{BootstrapID: cmp.Or(bootstrapID, clusterID), Floor: uint64(floor), Applied: applied}
}

// Replaced reports whether the cluster with the given ancestors has replaced the one that made a backup.
// If the backup is later than the restore, both clusters have run side by side, as in a rehearsal.
func Replaced(ancestors map[string]int64, clusterID string, made time.Time) bool {
	restoredMS, known := ancestors[clusterID]
	return known && made.UnixMilli() <= restoredMS
}

// Related reports whether two copies descend from the same bootstrap. Only then are they ordered.
func (p Progress) Related(other Progress) bool {
	return origin(p.BootstrapID) == origin(other.BootstrapID)
}

// NewerThan reports whether a copy is from later in the history of the same Set.
func (p Progress) NewerThan(other Progress) bool {
	switch {
	case p.BootstrapID != other.BootstrapID:
		return Supersedes(p.BootstrapID, other.BootstrapID)
	case p.Floor != other.Floor:
		return p.Floor > other.Floor
	}
	return p.Applied > other.Applied
}
