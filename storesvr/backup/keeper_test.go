package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// source is a fake store that returns a fixed snapshot, dated with the current time.
type source struct{ fails atomic.Bool }

func (s *source) Backup(context.Context) (time.Time, io.ReadCloser, error) {
	if s.fails.Load() {
		return time.Time{}, nil, errors.New("no disk")
	}
	var b bytes.Buffer
	_, err := snapshots.Write(&b, sampleState{})
	return time.Now(), io.NopCloser(&b), err
}

func (*source) Coverage(bool) (state.Coverage, bool) { return state.Coverage{}, true }
func (*source) Status() raftnode.Status              { return raftnode.Status{} }
func (*source) AwaitCurrent(context.Context) error   { return nil }

func TestBackupSchedulerKeepsNewestFilesAndReportsFailures(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "made", "[by]", "itself")
	synctest.Test(t, func(t *testing.T) {
		from := &source{}
		k := NewKeeper(KeeperConfig{Dir: dir, Every: time.Hour, Keep: 3, Set: "s1", Node: "n1", Logger: zap.NewNop()}, from)
		ctx, stop := context.WithCancel(t.Context())
		go k.Run(ctx)
		synctest.Sleep(10*time.Hour + time.Minute)
		if files := k.files(); len(files) != 3 {
			t.Errorf("kept %q, want the newest three", files)
		}
		made, failure := k.Newest()
		if time.Since(made) != time.Minute || failure != "" {
			t.Errorf("the newest is of %v ago, %q", time.Since(made), failure)
		}
		from.fails.Store(true)
		synctest.Sleep(2 * time.Hour)
		if same, failure := k.Newest(); !same.Equal(made) || !strings.Contains(failure, "no disk") {
			t.Errorf("after failures: %v, %q", same, failure)
		}
		if left, _ := os.ReadDir(dir); len(left) != 3 {
			t.Errorf("left behind: %v", left)
		}
		stop()
		synctest.Wait()
	})
}

// The directory holds backups dated years in the future, from a time when the clock was wrong.
func TestBackupSchedulerReplacesFilesDatedInTheFuture(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		put := func(prefix string, made time.Time) string {
			path := filepath.Join(dir, prefix+made.Format(TimeLayout)+Suffix)
			if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, made, made)); err != nil {
				t.Fatal(err)
			}
			return path
		}
		for i := range 3 {
			put("s1-n1-", time.Now().AddDate(30, 0, i))
		}
		others := put("s1-n1-2-", time.Now().Add(-time.Hour)) // another store, n1-2, shares the backup directory
		k := NewKeeper(KeeperConfig{Dir: dir, Every: time.Hour, Keep: 2, Set: "s1", Node: "n1", Logger: zap.NewNop()}, &source{})
		ctx, stop := context.WithCancel(t.Context())
		go k.Run(ctx)
		synctest.Sleep(3*time.Hour + time.Minute)
		made, _ := k.Newest()
		if age := time.Since(made); age != time.Minute {
			t.Errorf("the newest is of %v ago", age)
		}
		files := k.files()
		if len(files) != 2 || !strings.Contains(files[1], made.UTC().Format(TimeLayout)) {
			t.Errorf("kept %q, want the newest two", files)
		}
		if _, err := os.Stat(others); err != nil {
			t.Errorf("the backup of another node: %v", err)
		}
		stop()
		synctest.Wait()
	})
}

func TestReadRejectsDamagedHeader(t *testing.T) {
	line := Heading{Made: time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC), Set: "s1"}.Line()
	for i := range line {
		bad := bytes.Clone(line)
		bad[i] ^= 1
		if _, err := Read(bytes.NewReader(bad), nil); !errors.Is(err, ErrNotOne) {
			t.Errorf("byte %d changed: %v", i, err)
		}
	}
}

func TestBackupSchedulerReportsAndReplacesDeletedBackup(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		from := &laggingSource{}
		from.current.Store(true)
		k := NewKeeper(KeeperConfig{Dir: dir, Every: time.Hour, Keep: 3, Set: "s1", Node: "n1", Logger: zap.NewNop()}, from)
		go k.Run(t.Context())
		time.Sleep(time.Minute + coveragePoll/2)
		from.current.Store(false) // This holds back the replacement.
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		time.Sleep(coveragePoll)
		if _, failure := k.Newest(); !strings.Contains(failure, "is gone") {
			t.Errorf("after the deletion: %q", failure)
		}
		from.current.Store(true)
		time.Sleep(2 * coveragePoll)
		if _, failure := k.Newest(); failure != "" || len(k.files()) != 1 {
			t.Errorf("afterwards: %q, files %q", failure, k.files())
		}
	})
}

type laggingSource struct {
	source
	current atomic.Bool
}

func (s *laggingSource) AwaitCurrent(context.Context) error {
	if !s.current.Load() {
		return errors.New("behind")
	}
	return nil
}

func TestBackupSchedulerReportsOverdueFirstBackup(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		from := &laggingSource{}
		k := NewKeeper(KeeperConfig{Dir: dir, Every: time.Minute, Keep: 3, Set: "s1", Node: "n1", Logger: zap.NewNop()}, from)
		go k.Run(t.Context())
		want := func(after time.Duration, want string) {
			t.Helper()
			synctest.Sleep(after)
			if _, failure := k.Newest(); failure != want {
				t.Errorf("failure %q, want %q", failure, want)
			}
		}
		want(3*time.Minute, "")
		want(time.Minute, "the first backup has not completed after 4m0s")
		from.fails.Store(true)
		from.current.Store(true)
		want(2*coveragePoll, "no disk")
		from.fails.Store(false)
		want(2*retryAfter, "")
	})
}
