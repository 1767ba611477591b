package status

import (
	"crypto/rand"
	"fmt"
	"strings"
	"time"
)

// The bootstrap ID of a recovered Set is SEQUENCE-RANDOM~ORIGIN, where ORIGIN is the ID of its
// first bootstrap. Stores that missed a recovery learn of it from any store that has the ID.
// The sequence is a time, so that it also orders two recoveries from the same backup.
const lineageSeparator = "~"

// Successor returns the bootstrap ID for a Set that is recovered from the one with ID previous.
func Successor(previous string, now time.Time) string {
	var sequence int64
	if Recovered(previous) {
		_, _ = fmt.Sscanf(previous, "%d-", &sequence)
	}
	return fmt.Sprintf("%015d-%.10s%s%s", max(sequence+1, now.UnixMilli()), rand.Text(), lineageSeparator, origin(previous))
}

func origin(id string) string { return id[strings.Index(id, lineageSeparator)+1:] }

// Recovered reports whether a bootstrap ID comes from Successor.
func Recovered(id string) bool { return strings.Contains(id, lineageSeparator) }

// Supersedes reports whether id is from a later recovery of the Set that had the ID old.
func Supersedes(id, old string) bool {
	return Recovered(id) && origin(id) == origin(old) && (!Recovered(old) || id > old)
}
