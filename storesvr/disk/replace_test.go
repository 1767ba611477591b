package disk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
)

func TestReplacingDataFilesSurvivesCrashAtAnyStep(t *testing.T) {
	names := []string{format.StateFile, format.RaftFile, snapshots.SnapshotsDir, format.IdentityFile}
	fill := func(dir, text string) {
		noError(t, os.MkdirAll(dir, 0o700))
		for _, name := range names {
			noError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
	}
	holds := func(done int, dir, want string) {
		for _, name := range names {
			if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
				t.Errorf("after %d renames, %s/%s is %q (%v), want %q", done, dir, name, got, err, want)
			}
		}
	}
	renames := [][2]string{{stagingDir, committedDir}, {format.WALFile, filepath.Join(committedDir, format.WALFile)}}
	for _, name := range names {
		renames = append(renames, [2]string{name, filepath.Join(committedDir, name)}, [2]string{filepath.Join(committedDir, newFilesDir, name), name})
	}
	for done := range len(renames) + 1 {
		dir := t.TempDir()
		fill(dir, "old")
		noError(t, os.WriteFile(filepath.Join(dir, format.WALFile), nil, 0o600))
		fill(filepath.Join(dir, stagingDir, newFilesDir), "new")
		for _, r := range renames[:done] {
			noError(t, os.Rename(filepath.Join(dir, r[0]), filepath.Join(dir, r[1])))
		}
		noError(t, FinishReplace(dir))
		noError(t, FinishReplace(dir))
		aside, _ := filepath.Glob(filepath.Join(dir, AsidePrefix+"*"))
		if len(aside) != min(done, 1) {
			t.Fatalf("after %d renames, kept aside: %q", done, aside)
		}
		if done == 0 {
			holds(done, dir, "old")
			noError(t, os.Remove(filepath.Join(dir, format.WALFile)))
			continue
		}
		holds(done, dir, "new")
		holds(done, aside[0], "old")
		noError(t, os.Remove(filepath.Join(aside[0], format.WALFile)))
	}
}
