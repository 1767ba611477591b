package status

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// A Set gets the bootstrap ID TIME-RANDOM when it is created. Disaster recovery replaces that ID with
// TIME-RANDOM~ORIGINAL_ID. The times order the bootstraps and recoveries of one Set, and the original ID shows
// which copies of its data have a common history.
const (
	lineageSeparator = "~"
	timeDigits       = 15
)

// NewBootstrapID returns the bootstrap ID of a Set that is created now.
func NewBootstrapID(now time.Time) string {
	return fmt.Sprintf("%0*d-%.16s", timeDigits, now.UnixMilli(), rand.Text())
}

// Successor returns the bootstrap ID that a disaster recovery gives to a Set whose data has the ID previous. The
// result supersedes that ID and all the others, even if the clock was set back.
func Successor(previous string, now time.Time, others ...string) string {
	ms := max(now.UnixMilli(), issuedMS(previous)+1)
	for _, id := range others {
		ms = max(ms, issuedMS(id)+1)
	}
	return fmt.Sprintf("%0*d-%.10s%s%s", timeDigits, ms, rand.Text(), lineageSeparator, origin(previous))
}

// issuedMS returns the time in a bootstrap ID. A Set that was created by a release up to 0.15.0 has a UUID instead,
// which counts as the earliest time.
func issuedMS(id string) int64 {
	digits, _, _ := strings.Cut(id, "-")
	ms, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || len(digits) != timeDigits {
		return 0
	}
	return ms
}

func origin(id string) string { return id[strings.Index(id, lineageSeparator)+1:] }

// Recovered reports whether a bootstrap ID was assigned by a disaster recovery.
func Recovered(id string) bool { return strings.Contains(id, lineageSeparator) }

// Supersedes reports whether the first bootstrap ID is from a recovery that is later than the second. The caller must
// know that both belong to the same Set of the same cluster.
//
// Only a recovery supersedes. A Set that has restarted empty has a later ID too, but its old disks may return.
func Supersedes(id, old string) bool {
	return Recovered(id) && old != "" && cmp.Or(cmp.Compare(issuedMS(id), issuedMS(old)), strings.Compare(id, old)) > 0
}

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
		return p.Related(other) && Supersedes(p.BootstrapID, other.BootstrapID)
	case p.Floor != other.Floor:
		return p.Floor > other.Floor
	}
	return p.Applied > other.Applied
}
