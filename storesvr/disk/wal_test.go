package disk

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/disk/wal"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func openTestDir(t *testing.T, path string) *Dir {
	t.Helper()
	d, err := OpenDir(path, testIdentity, Options{})
	noError(t, err)
	return d
}

// storeNoops appends entries that Verify need not decode.
func storeNoops(t *testing.T, log *raftlog.Log, from, to uint64) {
	t.Helper()
	for index := from; index <= to; index++ {
		noError(t, log.StoreLog(&raft.Log{Index: index, Term: 1, Type: raft.LogNoop}))
	}
}

func expectLastIndex(t *testing.T, d *Dir, want uint64) {
	t.Helper()
	if last, _ := d.Log.LastIndex(); last != want {
		t.Errorf("the log ends at %d, want %d", last, want)
	}
}

func expectNoFile(t *testing.T, path string) {
	t.Helper()
	if _, err := os.Lstat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s exists: %v", path, err)
	}
}

// dirWithWAL returns a closed directory whose entries 1 to 5 are only in raft.wal.
func dirWithWAL(t *testing.T) string {
	t.Helper()
	d := openTestDir(t, t.TempDir())
	noError(t, d.EnableWAL())
	storeNoops(t, d.Log, 1, 5)
	noError(t, d.Close())
	return d.Path
}

func TestDirectoryKeepsItsFormatUntilTheWALIsEnabled(t *testing.T) {
	d := openTestDir(t, t.TempDir())
	storeNoops(t, d.Log, 1, 5)
	noError(t, d.Close())
	d = openTestDir(t, d.Path)
	defer d.Close()
	expectNoFile(t, filepath.Join(d.Path, format.WALFile))
	if format := d.Identity().Format; format != 4 {
		t.Errorf("format %d", format)
	}
}

func TestEnablingTheWALSurvivesCrashAtAnyStep(t *testing.T) {
	temporary := durable.TempPrefix(format.WALFile) + "123"
	steps := []func(d *Dir) error{
		func(d *Dir) error { return os.WriteFile(filepath.Join(d.Path, temporary), []byte("half"), 0o600) },
		func(d *Dir) error { _, err := wal.Create(filepath.Join(d.Path, format.WALFile)); return err },
		func(d *Dir) error { return d.SaveIdentity(func(id *Identity) { id.Format = wal.DirectoryFormat }) },
		(*Dir).EnableWAL,
	}
	for done := range len(steps) + 1 {
		d := openTestDir(t, t.TempDir())
		storeNoops(t, d.Log, 1, 5)
		for _, step := range steps[:done] {
			noError(t, step(d))
		}
		storeNoops(t, d.Log, 6, 7)
		noError(t, d.Close())

		d = openTestDir(t, d.Path)
		expectNoFile(t, filepath.Join(d.Path, temporary))
		noError(t, d.EnableWAL())
		storeNoops(t, d.Log, 8, 9)
		noError(t, d.EnableWAL())
		noError(t, d.Close())
		rep, err := Verify(d.Path)
		if err != nil || rep.LogFirst != 1 || rep.LogLast != 9 || rep.Identity.Format != 5 {
			t.Errorf("after %d steps: %+v, %v", done, rep, err)
		}
		d = openTestDir(t, d.Path)
		expectLastIndex(t, d, 9)
		noError(t, d.Close())
	}
}

func TestLostWALIsReported(t *testing.T) {
	for name, lose := range map[string]func(path string) error{
		"deleted":  os.Remove,
		"replaced": func(path string) error { return os.Rename(filepath.Join(dirWithWAL(t), format.WALFile), path) },
	} {
		t.Run(name, func(t *testing.T) {
			d := openTestDir(t, dirWithWAL(t))
			noError(t, d.EnableWAL())
			path := filepath.Join(d.Path, format.WALFile)
			if missing := d.Missing(); missing != "" {
				t.Errorf("%s is missing from an intact directory", missing)
			}
			noError(t, lose(path))
			if missing := d.Missing(); missing != path {
				t.Errorf("while running, %q is missing", missing)
			}
			noError(t, d.Close())
			_, verifyErr := Verify(d.Path)
			_, openErr := OpenDir(d.Path, testIdentity, Options{})
			for _, err := range []error{verifyErr, openErr} {
				if err == nil || !strings.HasPrefix(err.Error(), path) {
					t.Errorf("got %v, want an error that names the file", err)
				}
			}
		})
	}
}

func TestDirectoryWithOnlyAWALIsNotEmpty(t *testing.T) {
	dir := dirWithWAL(t)
	for _, name := range []string{format.IdentityFile, format.StateFile, format.RaftFile} {
		noError(t, os.Remove(filepath.Join(dir, name)))
	}
	if _, err := OpenDir(dir, testIdentity, Options{}); !errors.As(err, new(*format.MissingError)) {
		t.Error(err)
	}
}

func TestDiscardedAndReplacedDirectoriesLeaveTheirWALBehind(t *testing.T) {
	for name, restart := range map[string]func(dir string) (aside string, err error){
		"discarded": func(dir string) (string, error) {
			d := openTestDir(t, dir)
			return filepath.Join(dir, asideDir), errors.Join(d.SaveIdentity(func(id *Identity) { id.Discard = "it differs" }), d.Close())
		},
		"replaced": func(dir string) (string, error) {
			return Replace(dir, func(empty string) error { return openTestDir(t, empty).Close() })
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := dirWithWAL(t)
			aside, err := restart(dir)
			noError(t, err)
			d := openTestDir(t, dir)
			defer d.Close()
			expectLastIndex(t, d, 0)
			expectNoFile(t, filepath.Join(dir, format.WALFile))
			noError(t, d.EnableWAL())
			if last, _ := openLog(t, aside).LastIndex(); last != 5 {
				t.Errorf("the old log ends at %d", last)
			}
		})
	}
}

// The recover command of 0.10.0 replaces the files that it knows, and leaves raft.wal where it is.
func TestDirectoryThatAnOlderReleaseRecoveredOpens(t *testing.T) {
	d := openTestDir(t, t.TempDir())
	storeNoops(t, d.Log, 1, 2)
	noError(t, d.Close())
	noError(t, os.Rename(filepath.Join(dirWithWAL(t), format.WALFile), filepath.Join(d.Path, format.WALFile)))
	if rep, err := Verify(d.Path); err != nil || rep.LogLast != 2 {
		t.Errorf("%+v, %v", rep, err)
	}
	d = openTestDir(t, d.Path)
	defer d.Close()
	noError(t, d.EnableWAL())
	expectLastIndex(t, d, 2)
}

func TestOneOldFileNeverHidesTheWAL(t *testing.T) {
	for _, name := range []string{format.IdentityFile, format.RaftFile} {
		d := openTestDir(t, t.TempDir())
		path := filepath.Join(d.Path, name)
		old, err := os.ReadFile(path)
		noError(t, err)
		noError(t, d.EnableWAL())
		storeNoops(t, d.Log, 1, 5)
		noError(t, d.Close())
		noError(t, os.WriteFile(path, old, 0o600))

		d, err = OpenDir(d.Path, testIdentity, Options{})
		if name == format.RaftFile {
			if !errors.As(err, new(*format.CorruptError)) {
				t.Errorf("with a raft.db from before raft.wal: %v", err)
			}
			continue
		}
		noError(t, err)
		noError(t, d.EnableWAL())
		if expectLastIndex(t, d, 5); d.Identity().Format != wal.DirectoryFormat {
			t.Errorf("format %d", d.Identity().Format)
		}
		noError(t, d.Close())
	}
}

func TestVerifyAcceptsAStateThatASnapshotHasBroughtAheadOfTheLog(t *testing.T) {
	d := openTestDir(t, t.TempDir())
	storeNoops(t, d.Log, 1, 5)
	st := state.New(d.State)
	g := state.Genesis{Cluster: "c", ClusterID: "id", Set: "s1", BootstrapID: "id", Sections: 4, Spaces: terms.DefaultSpaces()}
	st.Apply(1, g.OwningAll())
	d.State.Commit(40, &st.Meta)
	noError(t, d.State.Flush(t.Context(), 40, &st.Meta))
	noError(t, d.Close())
	store, err := snapshots.Open(d.Path, 2, hclog.NewNullLogger())
	noError(t, err)
	leftover := filepath.Join(d.Path, snapshots.SnapshotsDir, "half-deleted")
	for _, index := range []uint64{39, 40} {
		sink, err := store.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 1, nil)
		noError(t, err)
		noError(t, sink.Close())
		noError(t, os.MkdirAll(leftover, 0o700))
		if _, err := Verify(d.Path); (err == nil) != (index == 40) {
			t.Errorf("with a snapshot of entry %d: %v", index, err)
		}
	}
	if _, err := os.Stat(leftover); err != nil {
		t.Errorf("Verify has changed the directory: %v", err)
	}
}
