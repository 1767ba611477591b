package status

import (
	"crypto/rand"
	"fmt"
	"strings"
	"time"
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
