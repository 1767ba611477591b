package status

import (
	"crypto/rand"
	"fmt"
	"strings"
	"time"
)

// After disaster recovery, a Set's bootstrap ID has the form TIMESTAMP-RANDOM~ORIGINAL_ID. The
// original ID lets a store that was offline recognize its own Set. The timestamp shows which of two
// recoveries is newer.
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

// Supersedes reports whether the first bootstrap ID comes from a later disaster recovery of the
// same Set than the second ID.
func Supersedes(id, old string) bool {
	return Recovered(id) && origin(id) == origin(old) && (!Recovered(old) || id > old)
}
