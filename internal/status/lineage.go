package status

import (
	"crypto/rand"
	"fmt"
	"strings"
	"time"
)

// The bootstrap ID of a recovered Set has the form SEQUENCE-RANDOM~ORIGIN, where ORIGIN is the
// Set's original bootstrap ID. A store that missed the recovery can thus detect it from any peer's
// ID. SEQUENCE is a timestamp, so that even two recoveries from the same backup are ordered.
const lineageSeparator = "~"

// Successor returns the new bootstrap ID for a recovered Set, given the Set's previous bootstrap
// ID.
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
