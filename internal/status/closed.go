package status

import "strings"

// ClosedKind says why a Set is closed. The Set stores a sentence for the operator, whose start tells the kind.
type ClosedKind int

const (
	// NotClosed is the kind of a Set that serves.
	NotClosed ClosedKind = iota
	// ClosedStale means that the Set's data may lack numbers that it has issued.
	ClosedStale
	// ClosedEmpty means that the Set was bootstrapped without data, in place of one that may have lost its data.
	ClosedEmpty
	// ClosedNewerBackup means that a backup is ahead of the Set's data.
	ClosedNewerBackup
	// ClosedStaleRanges means that the Set claims keys that another Set owns.
	ClosedStaleRanges
)

// Do not change these sentences and their starts: released versions store them and compare against them.
const (
	// FoundClosed is the stored reason of the kind ClosedEmpty. Release 0.2.0 stored foundClosedV1 instead.
	FoundClosed   = "it was bootstrapped with found_closed and waits for a restore"
	foundClosedV1 = "it was founded closed, for a backup to be restored"
	newerBackup   = "its data was rolled back: there is a newer backup"
	staleRanges   = "its data predates a migration"
)

// NewerBackup returns a stored reason of the kind ClosedNewerBackup.
func NewerBackup(node, file string) string { return newerBackup + ", " + file + " on " + node }

// StaleRanges returns a stored reason of the kind ClosedStaleRanges.
func StaleRanges(keys, owner string) string {
	return staleRanges + ": it claims " + keys + ", which " + owner + " owns"
}

// KindOfClosed returns the kind of a stored reason. No other code may look into that sentence.
func KindOfClosed(reason string) ClosedKind {
	switch {
	case reason == "":
		return NotClosed
	case reason == FoundClosed, reason == foundClosedV1:
		return ClosedEmpty
	case strings.HasPrefix(reason, newerBackup):
		return ClosedNewerBackup
	case strings.HasPrefix(reason, staleRanges):
		return ClosedStaleRanges
	}
	return ClosedStale
}

// OwnsItsKeys reports whether the closed Set is still the owner of all keys that it claims. Otherwise no margin makes
// it safe to reopen.
func (k ClosedKind) OwnsItsKeys() bool { return k != ClosedStaleRanges }

// Remedy tells the operator how to bring a closed Set back.
func (k ClosedKind) Remedy() string {
	switch {
	case !k.OwnsItsKeys():
		return StaleRangesRemedy
	case k == ClosedStale:
		return RecoverRemedy + "; " + CountersAdvice + "; if no backup is newer than the stores' data, run seqctl reopen, " +
			"which advances all counters past what may have been issued"
	}
	return RecoverRemedy + "; " + CountersAdvice
}

// DescribeClosed words a stored reason for the operator. FoundClosed names a setting that no longer exists. Scripts of
// the Kubernetes page wait for "waits for a restore".
func DescribeClosed(reason string) string {
	if KindOfClosed(reason) == ClosedEmpty {
		return "it was bootstrapped without data and waits for a restore, because its stores were started on empty directories " +
			"without the create command"
	}
	return reason
}
