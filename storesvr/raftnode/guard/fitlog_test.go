package guard

import (
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
)

func emptyLogs(t *testing.T) map[string]raft.LogStore {
	t.Helper()
	d, err := raftlog.Open(t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return map[string]raft.LogStore{"memory": raft.NewInmemStore(), "disk": d}
}

func storeTerms(t *testing.T, log raft.LogStore, from uint64, terms []uint64) {
	t.Helper()
	for i, term := range terms {
		if term == 0 {
			continue
		}
		if err := log.StoreLog(&raft.Log{Index: from + uint64(i), Term: term}); err != nil {
			t.Fatal(err)
		}
	}
}

// termsOf returns the terms of entries 10 to 19, with 0 for a missing entry.
func termsOf(t *testing.T, log raft.LogStore) (terms []uint64) {
	t.Helper()
	for i := uint64(10); i < 20; i++ {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			t.Fatal(err)
		}
		terms = append(terms, l.Term)
	}
	for len(terms) > 0 && terms[len(terms)-1] == 0 {
		terms = terms[:len(terms)-1]
	}
	return terms
}

func TestLogIsMadeConsistentWithInstalledSnapshot(t *testing.T) {
	for _, c := range []struct {
		name string
		// Each slice lists the Raft terms of the log entries from index 10 on, with 0 for a missing
		// entry. The snapshot ends at index 13, term 2.
		terms, want []uint64
	}{
		{"it leads to the snapshot", []uint64{1, 1, 2, 2, 2}, []uint64{1, 1, 2, 2, 2}},
		{"it ends with the snapshot", []uint64{1, 1, 2, 2}, []uint64{1, 1, 2, 2}},
		{"it ends before", []uint64{1, 1, 1}, []uint64{0, 0, 0, 2}},
		{"it goes another way", []uint64{1, 1, 1, 1, 1, 1}, []uint64{0, 0, 0, 2, 1, 1}},
		{"another way, from the first entry on", []uint64{0, 0, 0, 1, 1}, []uint64{0, 0, 0, 2, 1}},
		{"a gap", []uint64{1, 1, 0, 0, 2}, []uint64{0, 0, 0, 2, 2}},
		{"it begins right after", []uint64{0, 0, 0, 0, 2}, []uint64{0, 0, 0, 2, 2}},
		{"it begins later", []uint64{0, 0, 0, 0, 0, 2}, []uint64{0, 0, 0, 0, 0, 2}},
		{"empty", nil, []uint64{0, 0, 0, 2}},
	} {
		for kind, log := range emptyLogs(t) {
			storeTerms(t, log, 10, c.terms)
			g := &Log{LogStore: log, Fail: func(err error) { t.Error(err) }, Applied: func() uint64 { return 0 }}
			for range 2 { // a second call must change nothing
				if err := g.Fit(&raft.SnapshotMeta{Index: 13, Term: 2}); err != nil {
					t.Fatal(err)
				}
				if got := termsOf(t, log); !slices.Equal(got, c.want) {
					t.Errorf("%s, %s: the terms are %v, want %v", kind, c.name, got, c.want)
				}
			}
		}
	}
}

func TestLogCompactionKeepsLastEntryCoveredBySnapshot(t *testing.T) {
	for kind, log := range emptyLogs(t) {
		g := &Log{LogStore: log, Fail: func(err error) { t.Error(err) }, Applied: func() uint64 { return 13 }}
		del := func(from, to uint64, want ...uint64) {
			t.Helper()
			if err := g.DeleteRange(from, to); err != nil {
				t.Fatal(err)
			}
			if got := termsOf(t, log); !slices.Equal(got, want) {
				t.Errorf("%s: deleting %d to %d leaves the terms %v, want %v", kind, from, to, got, want)
			}
		}
		del(0, 12)
		storeTerms(t, log, 10, []uint64{1, 1, 1, 1, 1, 1})
		del(10, 12, 0, 0, 1, 1, 1, 1)
		del(12, 12, 0, 0, 1, 1, 1, 1)
		del(10, 11, 0, 0, 1, 1, 1, 1)
		del(14, 15, 0, 0, 1, 1)
	}
}

func TestStartupDropsEntriesReplacedBySnapshot(t *testing.T) {
	for _, c := range []struct {
		name string
		// The Raft terms of the log entries from index 10 on, with 0 for a missing entry.
		terms []uint64
		want  []uint64
	}{
		{"the log leads to the snapshot", []uint64{1, 1, 2, 2, 2}, []uint64{10, 11, 12, 13, 14}},
		{"it ends before", []uint64{1, 1, 1}, []uint64{13}},
		{"it goes another way", []uint64{1, 1, 1, 1, 1}, []uint64{13}},
		{"a gap", []uint64{1, 1, 0, 0, 2}, []uint64{13, 14}},
		{"it begins after", []uint64{0, 0, 0, 0, 2}, []uint64{13, 14}},
		{"empty", nil, []uint64{13}},
	} {
		log := raft.NewInmemStore()
		for i, term := range c.terms {
			if term != 0 {
				if err := log.StoreLog(&raft.Log{Index: uint64(10 + i), Term: term}); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := DropReplaced(log, &raft.SnapshotMeta{Index: 13, Term: 2}); err != nil {
			t.Fatal(err)
		}
		var got []uint64
		for i := range uint64(20) {
			if log.GetLog(i, &raft.Log{}) == nil {
				got = append(got, i)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v are left, want %v", c.name, got, c.want)
		}
	}
}
