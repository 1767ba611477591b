package chaos

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// Fills a store's dedicated file system, once while the store is a follower and once while it is
// the leader.
func TestStoreLogsFullDiskAndRecoversWhenSpaceIsFreed(t *testing.T) {
	testenv.Long(t)
	dir := t.TempDir()
	small := filepath.Join(dir, "s1", "data")
	must(t, os.MkdirAll(small, 0o755))
	if err := syscall.Mount("tmpfs", small, "tmpfs", 0, "size=24m"); err != nil {
		t.Skipf("disk-full: a small file system cannot be mounted here: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(small, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", small, err)
		}
	})
	f := startProcesses(t, cluster.ProcessOptions{LeaseTTL: productionLease, Dir: dir, Stores: 3, Allocs: 2})
	c := clients{targets: f.targets(t, 4), keys: 40, rate: 100, mix: load.Mix{Alloc: 9, AllocMany: 1}, timeout: 10 * time.Second}
	s1 := f.p.Stores[0]
	filler := filepath.Join(small, "filler")
	for _, role := range []string{"follower", "leader"} {
		t.Run(role, func(t *testing.T) {
			f.lead(t, s1, role == "leader")
			h := f.underLoad(t, c, func(s *stage) {
				s.inject(history.Fault{Name: "full-" + role, Node: s1.ID}, func() {
					fill(t, filler)
					colds, stops := 0, logged(t, s1, "store stopped")
					for ; logged(t, s1, "store stopped") == stops; colds++ {
						last := s.cold(5 * time.Second)
						if colds > 500 {
							t.Fatalf("it runs on without a byte of space; the last cold key: %s", last)
						}
						pause(t, 20*time.Millisecond)
					}
					t.Logf("%d cold keys until then; one without it: %s", colds, s.cold(5*time.Second))
					must(t, os.Remove(filler))
					f.caughtUp(t, s1)
					// The second time, the warning is only counted.
					if logged(t, s1, "the disk is full") == 0 {
						t.Error("the log does not say why the store stopped")
					}
				})
			})
			lossless(t, checkHistory(t, h, check.Options{}))
			logLatencies(t, h)
		})
	}
}

func logged(t *testing.T, p *cluster.Process, text string) int {
	t.Helper()
	log, err := os.ReadFile(p.LogPath)
	must(t, err)
	return strings.Count(string(log), text)
}

func fill(t *testing.T, path string) {
	t.Helper()
	file, err := os.Create(path)
	must(t, err)
	for size := 1 << 20; size > 0; {
		if _, err = file.Write(make([]byte, size)); err != nil {
			size /= 2
		}
	}
	_ = file.Close()
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the file system does not run full: %v", err)
	}
}
