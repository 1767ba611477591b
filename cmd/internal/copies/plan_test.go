package copies

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/bucket/buckettest"
	"github.com/seqsvr/seqsvr/internal/retention"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// upload stores a backup that was made the given number of hours after start.
func upload(server *buckettest.Memory, s *backuptest.Set, hour int) string {
	made := start.Add(time.Duration(hour) * time.Hour)
	name := retention.Policy{Prefix: s.Genesis.Set + "-n1-"}.Name(made)
	server.Put(name, s.Backup(made))
	return name
}

func prepare(t *testing.T, q Request, names ...string) (*Plan, error) {
	s := &Survey{Notes: io.Discard}
	t.Cleanup(s.Close)
	testenv.Must(t, s.AddNamed(t.Context(), names))
	return Prepare(t.Context(), s, q, t.TempDir())
}

func expectLoad(t *testing.T, folder string, want ...string) {
	t.Helper()
	p, err := prepare(t, Request{}, folder)
	testenv.Must(t, err)
	if !slices.EqualFunc(p.Load, want, func(c *Copy, name string) bool { return baseName(c.Name) == name }) {
		p.Print(t.Output())
		t.Errorf("want %q", want)
	}
}

func TestOnlyAnOlderArchivedBackupIsPassedOver(t *testing.T) {
	server, s := buckettest.StartMemory(t), backuptest.New("prod", "a")
	old, newest := upload(server, s, 1), upload(server, s, 2)
	server.Refuse("GET", old, "InvalidObjectState")
	expectLoad(t, server.URL, newest)
	server.Refuse("GET", newest, "InvalidObjectState")
	if _, err := prepare(t, Request{}, server.URL); !strings.Contains(fmt.Sprint(err), "archive tier") {
		t.Error(err)
	}
}

func TestBackupFromBeforeARollbackIsLoaded(t *testing.T) {
	for _, trace := range []string{"a lower index", "less growth", "only the counters"} {
		t.Run(trace, func(t *testing.T) {
			server, before, after := buckettest.StartMemory(t), backuptest.New("prod", "a"), backuptest.New("prod", "a")
			before.Applied, before.UIDs[7] = 50, 90_000_000
			switch trace {
			case "a lower index":
				upload(server, after, 2)
			case "less growth":
				before.Recovery.Growth.Total = 90_000_000
			}
			after.Applied = 60
			folder, old, newest := server.URL, upload(server, before, 1), upload(server, after, 3)
			if trace == "only the counters" {
				folder = t.TempDir()
				testenv.Must(t, os.WriteFile(filepath.Join(folder, old), before.Backup(start), 0o600))
				testenv.Must(t, os.WriteFile(filepath.Join(folder, newest), after.Backup(start.Add(time.Hour)), 0o600))
			}
			expectLoad(t, folder, newest, old)
		})
	}
}

func TestFolderOfAReplacedClusterIsUnambiguousUntilThatRunsOn(t *testing.T) {
	server, old, successor := buckettest.StartMemory(t), backuptest.New("prod", "a"), backuptest.New("prod", "b")
	old.UIDs[7], successor.UIDs[7] = 5, 1005
	successor.Recovery.Ancestors = map[string]int64{"a": start.Add(2 * time.Hour).UnixMilli()}
	upload(server, old, 1)
	expectLoad(t, server.URL, upload(server, successor, 4))
	for _, q := range []Request{{Cluster: "test"}, {Cluster: "prod", ClusterID: "c", Sets: []TargetSet{{Name: "s1", Closed: true, Lost: true}}}} {
		if _, err := prepare(t, q, server.URL); !strings.Contains(fmt.Sprint(err), "no backup of this cluster") {
			t.Errorf("%+v: %v", q, err)
		}
	}
	upload(server, old, 3)
	if _, err := prepare(t, Request{}, server.URL); !strings.Contains(fmt.Sprint(err), "several clusters") {
		t.Error(err)
	}
}

func TestMergeRaisesVersionsOverAllCopies(t *testing.T) {
	server, before, recovered := buckettest.StartMemory(t), backuptest.New("prod", "a"), backuptest.New("prod", "a")
	before.Applied, before.RouteVersion, before.NextSession, before.Sections[1].Epoch = 90, 90, 90, 90
	before.Directory.Map.Version, before.Published.Map.Version = 90, 90
	recovered.Genesis.Founding = status.Successor(before.Genesis.Founding, start)
	upload(server, before, 1)
	newest := upload(server, recovered, 2)
	p, err := prepare(t, Request{Cluster: "prod", Recover: "s1"}, server.URL)
	testenv.Must(t, err)
	var b bytes.Buffer
	_, err = Merge(t.Context(), &b, p.ForMerge())
	testenv.Must(t, err)
	source, err := snapshots.NewSource(&b)
	testenv.Must(t, err)
	applied, m := source.Head()
	got := []uint64{applied, m.RouteVersion, uint64(m.NextSession), uint64(m.Sections[1].Epoch), m.Published.Map.Version}
	if baseName(p.Base.Name) != newest || slices.Min(got) != 90 {
		t.Errorf("from %s, the index, route version, session, epoch and map version are %v", p.Base.Name, got)
	}
}

func TestSetWithoutABackupIsRefusedAlthoughAnOlderCopyHasItsKeys(t *testing.T) {
	server, s := buckettest.StartMemory(t), backuptest.New("prod", "a")
	upload(server, s, 1)
	testenv.Must(t, s.Directory.CreateSet("s2", []string{"s2.invalid:7110"}))
	moved, err := s.Directory.Map.Give(s.Ranges[0], "s1", "s2")
	testenv.Must(t, err)
	s.Directory.Map, s.Ranges = moved, s.Ranges[1:]
	s.Published = s.Directory.Published
	upload(server, s, 2)
	if _, err := prepare(t, Request{}, server.URL); !strings.Contains(fmt.Sprint(err), "--exclude s2") {
		t.Error(err)
	}
	if p, err := prepare(t, Request{Exclude: Exclusions{"s2"}}, server.URL); err != nil || len(p.Load) != 2 {
		t.Error(p, err)
	}
}

func TestExcludingAFolderExcludesItsJournal(t *testing.T) {
	var notes strings.Builder
	dir := t.TempDir()
	s := &Survey{Exclude: Exclusions{dir, "misspelled"}, Notes: &notes}
	testenv.Must(t, s.AddFolder(t.Context(), dir, Nearby))
	if s.WarnOfUnmatched(); len(s.Journals) > 0 || strings.Count(notes.String(), "matches no copy") != 1 {
		t.Error(s.Journals, &notes)
	}
}
