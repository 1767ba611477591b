package recovery

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestRecoveryCountsTheAgeOfTheBackupsOfReceivedKeys(t *testing.T) {
	copyOf := func(set string, hour int) *Copy {
		c := &Copy{}
		c.Set, c.Meta, c.Made = set, &state.Meta{}, time.Date(2026, 1, 1, hour, 0, 0, 0, time.UTC)
		return c
	}
	own, newer, older := copyOf("s1", 5), copyOf("s2", 9), copyOf("s3", 1)
	all, merged := []*Copy{own, newer, older}, &Merged{Meta: own.Meta, Shares: make([]Share, 3)}
	for source, want := range map[*Copy]time.Time{newer: own.Made, older: older.Made} {
		if since, _ := dataAge(all, []*Copy{source}, merged); !since.Equal(want) {
			t.Errorf("with keys from %s, the data is as of %v, want %v", source.Set, since, want)
		}
	}
	own.Meta.Closed = "stale"
	if since, _ := dataAge(all, []*Copy{newer}, merged); !since.IsZero() {
		t.Errorf("another Set's backup has dated this Set's keys to %v", since)
	}
}

func TestCopyWithADropDoesNotDateASpaceThatComesBack(t *testing.T) {
	base, later := &Copy{}, &Copy{}
	base.Meta, later.Meta = &state.Meta{Closed: "stale"}, &state.Meta{}
	later.Made = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	base.Meta.Published.Spaces = []terms.Space{{ID: 1, Name: "trial"}}
	for dropped, want := range map[bool]time.Time{false: later.Made, true: {}} {
		later.Meta.Published.Spaces = []terms.Space{{ID: 1, Name: "trial", Dropped: dropped}}
		merged := &Merged{Meta: base.Meta, Shares: make([]Share, 2)}
		if since, _ := dataAge([]*Copy{base, later}, nil, merged); !since.Equal(want) {
			t.Errorf("dropped %t: the data is as of %v, want %v", dropped, since, want)
		}
	}
}
