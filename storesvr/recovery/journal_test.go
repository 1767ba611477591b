package recovery

import (
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestJournalListsOnlyRestoresMadeAfterTheBackup(t *testing.T) {
	paths := []string{filepath.Join(t.TempDir(), "b.s1"), filepath.Join(t.TempDir(), "b.s2")}
	j, err := ReadJournal(paths)
	if err != nil {
		t.Fatal(err)
	}
	missed := JournalEntry{TimeMS: 200_000, Cluster: "chat", Margin: 9}
	for _, e := range []JournalEntry{
		{TimeMS: 1000, Cluster: "chat", Margin: 1},
		{TimeMS: 99_000, Cluster: "chat", Margin: 1},
		{TimeMS: 150_000, Cluster: "other", Margin: 1},
		{TimeMS: 200_000, Cluster: "chat", Margin: 1},
		missed,
	} {
		j.Put(e)
	}
	if err := j.Write(); err != nil {
		t.Fatal(err)
	}
	file := backup.Summary{Made: time.UnixMilli(100_000), Meta: &state.Meta{}}
	file.Meta.Genesis.Cluster, file.Meta.Recovery.Restores = "chat", []int64{99_000}
	for _, paths := range [][]string{paths, paths[1:]} {
		j, err := ReadJournal(paths)
		if got := j.MissedBy([]backup.Summary{file}); err != nil || !reflect.DeepEqual(got, []JournalEntry{missed}) {
			t.Errorf("%q: %+v, %v", paths, got, err)
		}
	}
}
