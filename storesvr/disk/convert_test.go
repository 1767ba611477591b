package disk

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/fixtures"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/disk/upgrade"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func storeDirs(t *testing.T, fixture string) []string {
	dirs, err := filepath.Glob(filepath.Join(fixtures.Extract(t, fixture), "s[0-9]*"))
	if err != nil || len(dirs) == 0 {
		t.Fatalf("no stores in %s: %v", fixture, err)
	}
	return dirs
}

func identityOf(t *testing.T, dir string) Identity {
	t.Helper()
	id, _, err := LoadIdentity(dir)
	noError(t, err)
	return id
}

func fileSums(t *testing.T, dir string) map[string]uint32 {
	sums := map[string]uint32{}
	noError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		sums[path] = crc32.ChecksumIEEE(b)
		return err
	}))
	return sums
}

type replayed struct{ st *state.State }

func replayLog(t *testing.T, log *raftlog.Log, through uint64) replayed {
	st := state.New(state.NewMapKeys())
	for i := range through {
		var l raft.Log
		if noError(t, log.GetLog(i+1, &l)); l.Type == raft.LogCommand {
			c, err := codec.DecodeCommand(l.Data)
			noError(t, err)
			st.Apply(l.Index, c)
		}
	}
	return replayed{st}
}

func (r replayed) Head() (uint64, *state.Meta) { return r.st.Applied, &r.st.Meta }

func (r replayed) Each(f func(terms.Key, state.Record, []state.Gap) error) (err error) {
	r.st.Keys.(*state.MapKeys).Each(func(k terms.Key, rec state.Record) bool {
		err = f(k, rec, r.st.Keys.Gaps(k))
		return err == nil
	})
	return err
}

func streamOf(t *testing.T, src snapshots.Source) []byte {
	var b bytes.Buffer
	_, err := snapshots.Write(&b, src)
	noError(t, err)
	return b.Bytes()
}

func newestSnapshot(t *testing.T, dir string) (index uint64, stream []byte) {
	store, err := snapshots.Open(dir, 2, hclog.NewNullLogger())
	noError(t, err)
	list, err := store.List()
	if noError(t, err); len(list) == 0 {
		return 0, nil
	}
	_, r, err := store.Open(list[0].ID)
	noError(t, err)
	defer r.Close()
	stream, err = io.ReadAll(r)
	noError(t, err)
	return list[0].Index, stream
}

// Replicas convert their files at different log indexes. They stay identical only if replaying the
// converted log produces the same state as converting the state file.
func TestReplayingUpgradedLogYieldsSameStateAsUpgradedStateFile(t *testing.T) {
	testenv.Long(t)
	for _, name := range fixtures.Names(t, "*") {
		t.Run(name, func(t *testing.T) {
			for _, dir := range storeDirs(t, name) {
				d, err := OpenDir(dir, identityOf(t, dir), Options{})
				noError(t, err)
				applied, meta, err := d.State.Load()
				if noError(t, err); meta != nil {
					view, err := d.State.Snapshot(applied, meta)
					noError(t, err)
					if !bytes.Equal(streamOf(t, view), streamOf(t, replayLog(t, d.Log, applied))) {
						t.Errorf("%s: the state file differs from the log at entry %d", dir, applied)
					}
					view.Close()
				}
				index, snapshot := newestSnapshot(t, dir)
				if index > 0 && !bytes.Equal(snapshot, streamOf(t, replayLog(t, d.Log, index))) {
					t.Errorf("%s: the snapshot differs from the log at entry %d", dir, index)
				}
				if term, err := d.Log.GetUint64([]byte("CurrentTerm")); err != nil || term < 2 || max(applied, index) == 0 {
					t.Errorf("%s: term %d (%v), state at %d, snapshot at %d", dir, term, err, applied, index)
				}
				noError(t, d.Close())
			}
		})
	}
}

func TestFormatConversionResumesAfterCrashAtAnyStep(t *testing.T) {
	testenv.Slow(t)
	move := func(name string) func(string, Identity) error {
		return func(dir string, _ Identity) error {
			return os.Rename(filepath.Join(dir, "upgrade", name), filepath.Join(dir, name))
		}
	}
	stage := func(dir string, id Identity) error { return upgrade.Stage(dir, id.Format, buildConverted) }
	steps := []func(dir string, id Identity) error{
		func(dir string, id Identity) error { // simulates a crash while staging the new files
			return errors.Join(stage(dir, id), os.Truncate(filepath.Join(dir, "upgrade", format.RaftFile), 100))
		},
		stage,
		func(dir string, id Identity) error { id.Format = FormatVersion; return id.Save(dir) },
		move(format.RaftFile),
		move(format.StateFile),
		func(dir string, _ Identity) error { return os.RemoveAll(filepath.Join(dir, snapshots.SnapshotsDir)) },
		move(snapshots.SnapshotsDir),
	}
	for name, stepCount := range map[string]int{"format1-wide": len(steps), "format3-wide": 4} {
		var want Report
		var wantSnapshot []byte
		for done := range stepCount + 1 {
			dir := storeDirs(t, name)[0]
			id := identityOf(t, dir)
			for _, step := range steps[:done] {
				noError(t, step(dir, id))
			}
			before := fileSums(t, dir)
			offline, err := Verify(dir)
			if err != nil || !maps.Equal(before, fileSums(t, dir)) {
				t.Fatalf("%s after %d steps: Verify failed or changed files: %v", name, done, err)
			}
			d, err := OpenDir(dir, id, Options{})
			noError(t, err)
			noError(t, d.Close())
			got, err := Verify(dir)
			noError(t, err)
			_, snapshot := newestSnapshot(t, dir)
			if done == 0 {
				want, wantSnapshot = got, snapshot
			}
			for _, r := range []Report{offline, got} {
				if r.Checksum != want.Checksum || r.LogFirst != 1 || r.LogLast != want.LogLast {
					t.Errorf("%s after %d steps: %+v, want %+v", name, done, r, want)
				}
			}
			if got.Identity.Format != FormatVersion || upgrade.Pending(dir) || snapshot == nil || !bytes.Equal(snapshot, wantSnapshot) {
				t.Errorf("%s after %d steps: the conversion is incomplete", name, done)
			}
		}
	}
}

func TestConversionRejectsCorruptDataWithoutChangingIt(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct{ fixture, file, text string }{
		{"format1-wide", format.RaftFile, "conv"},
		{"format1-wide", "snapshots/*/state.bin", "conv"},
		{"format1-wide", "snapshots/*/meta.json", "Index"},
		{"format1-stopped", format.StateFile, "conv"},
		{"format3-wide", format.RaftFile, "conv"},
		{"format3-wide", format.RaftFile, "Stable"},
	} {
		dir := storeDirs(t, c.fixture)[0]
		paths, _ := filepath.Glob(filepath.Join(dir, c.file))
		for _, path := range paths {
			b, err := os.ReadFile(path)
			noError(t, err)
			noError(t, os.WriteFile(path, bytes.ReplaceAll(b, []byte(c.text), []byte("X"+c.text[1:])), 0o600))
		}
		before := fileSums(t, dir)
		_, err := OpenDir(dir, identityOf(t, dir), Options{})
		if !errors.As(err, new(*format.CorruptError)) || !strings.Contains(err.Error(), filepath.Base(c.file)) {
			t.Errorf("%+v: %v", c, err)
		}
		if !maps.Equal(before, fileSums(t, dir)) {
			t.Errorf("%+v: the failed conversion changed the directory", c)
		}
	}
}

func TestFixturesOfClusterVersion6HaveParcels(t *testing.T) {
	for _, name := range []string{"format5-version6-stopped", "format5-version6-wide"} {
		parcels := 0
		for _, dir := range storeDirs(t, name) {
			d, err := OpenDir(dir, identityOf(t, dir), Options{})
			noError(t, err)
			applied, _, err := d.State.Load()
			noError(t, err)
			snapshot, _ := newestSnapshot(t, dir)
			parcels += len(replayLog(t, d.Log, max(applied, snapshot)).st.Parcels)
			noError(t, d.Close())
		}
		if parcels == 0 {
			t.Errorf("%s has no parcel in a state file or a snapshot", name)
		}
	}
}

func TestFixtureOfClusterVersion7HasGrants(t *testing.T) {
	dir := storeDirs(t, "format5-version7-granted")[0]
	d, err := OpenDir(dir, identityOf(t, dir), Options{})
	noError(t, err)
	defer d.Close()
	applied, _, err := d.State.Load()
	noError(t, err)
	grants := 0
	for _, section := range replayLog(t, d.Log, applied).st.Sections {
		grants += len(section.Grants)
	}
	if grants == 0 {
		t.Error("no section has a grant")
	}
}

func TestFixturesOfClusterVersion10HaveTheirNewestEntriesOnlyInTheWAL(t *testing.T) {
	for _, name := range []string{"format5-version10-killed", "format5-version10-exempt"} {
		for _, dir := range storeDirs(t, name) {
			whole, err := Verify(dir)
			noError(t, err)
			db, err := raftboltdb.NewBoltStore(filepath.Join(dir, format.RaftFile))
			noError(t, err)
			inRaftDB := db.GetLog(whole.LogLast, &raft.Log{})
			noError(t, db.Close())
			if whole.Identity.Format != 5 || !errors.Is(inRaftDB, raft.ErrLogNotFound) {
				t.Errorf("%s has format %d, and raft.db answers %v for its last entry", dir, whole.Identity.Format, inRaftDB)
			}
		}
	}
}
