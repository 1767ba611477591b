package status

import (
	"slices"
	"strings"
)

// The bootstrap ID of a recovered Set is a new ID followed by those that it supersedes,
// newest first. Stores that missed the recovery learn of it from any store that has the ID.
const (
	lineageSeparator = "~"
	// lineageMax keeps the ID within the limit for texts.
	lineageMax = 6
)

// Successor returns the bootstrap ID, starting with id, of a Set that is recovered from previous.
func Successor(id, previous string) string {
	all := append([]string{id}, strings.Split(previous, lineageSeparator)...)
	return strings.Join(all[:min(len(all), lineageMax)], lineageSeparator)
}

// Recovered reports whether a bootstrap ID comes from Successor.
func Recovered(id string) bool { return strings.Contains(id, lineageSeparator) }

// Supersedes reports whether the Set with bootstrap ID id was recovered from the one with ID old.
func Supersedes(id, old string) bool {
	old, _, _ = strings.Cut(old, lineageSeparator)
	return old != "" && slices.Contains(strings.Split(id, lineageSeparator)[1:], old)
}
