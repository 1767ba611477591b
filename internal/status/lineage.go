package status

import (
	"crypto/rand"
	"fmt"
	"strings"
	"time"
)

// Disaster recovery gives a Set a new bootstrap ID, TIMESTAMP-RANDOM~ORIGINAL_ID. A store that was
// offline during the recovery recognizes the original ID inside a peer's ID, and so learns of the
// recovery. The timestamp orders recoveries, even two from the same backup.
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

// Supersedes reports whether two bootstrap IDs belong to the same Set, and a disaster recovery
// assigned the first one later than the second.
func Supersedes(id, old string) bool {
	return Recovered(id) && origin(id) == origin(old) && (!Recovered(old) || id > old)
}
