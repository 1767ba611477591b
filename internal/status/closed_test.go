package status

import "testing"

// The sentences are literal, because the data of earlier releases has them.
func TestStoredReasonsKeepTheirKinds(t *testing.T) {
	for reason, want := range map[string]ClosedKind{
		"": NotClosed,
		"it was bootstrapped with found_closed and waits for a restore":             ClosedEmpty,
		"it was founded closed, for a backup to be restored":                        ClosedEmpty,
		"its data was rolled back: there is a newer backup, a.seqbackup on n1":      ClosedNewerBackup,
		"its data predates a migration: it claims uid:0-9, which Set s2 owns":       ClosedStaleRanges,
		"session 7 was answered batch 3, which the stores do not know: an old copy": ClosedStale,
	} {
		if got := KindOfClosed(reason); got != want {
			t.Errorf("%q has the kind %d, want %d", reason, got, want)
		}
	}
}
