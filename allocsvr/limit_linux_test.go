package allocsvr

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestKeysAreEvictedWhenFileSystemIsNearlyFull(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Skip("cannot mount a tmpfs:", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	inRig(t, storetest.Config{Auto: true, Sections: pageEach}, func(r *rig) {
		a := r.boot("a1", func(c *Config) {
			c.IdleAfter = time.Minute
			c.Region, c.ArenaPath, c.ArenaMaxBytes = nil, filepath.Join(dir, "arena"), 0
		})
		wantLimit := func(want int64) {
			t.Helper()
			time.Sleep(2 * reportEvery)
			if got := a.Stats().ArenaLimit; got != want || a.report.Load().ArenaFull {
				t.Errorf("limit %d, want %d; report %+v", got, want, a.report.Load())
			}
		}
		wantLimit(8 << 20)
		other := filepath.Join(dir, "other")
		if err := os.WriteFile(other, make([]byte, 4<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		onePerPage := func(i uint64) uint64 { return i << 8 }
		touchAll(t, a, 3000, onePerPage, 1)
		touchAll(t, a, 3000, onePerPage, 2)
		wantLimit(4 << 20)
		if err := os.Remove(other); err != nil {
			t.Fatal(err)
		}
		wantLimit(8 << 20)

		// The deduplication cache must not fill the whole arena.
		time.Sleep(5 * time.Minute) // Wait until all keys are idle.
		for err := error(nil); err == nil; {
			_, err = a.arena.Records.Take(0)
		}
		if keys, used, limit := a.arena.Usage(); used-keys != limit*3/4 {
			t.Errorf("request IDs take %d of %d pages", used-keys, limit)
		}
		touchAll(t, a, 3000, onePerPage, 3)
	})
}
