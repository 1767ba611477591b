package region

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

func TestPathStaysLockedWhileFileIsArchivedAndReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "arena")
	r := NewFile(path, 1<<16)
	if err := r.Lock(); err != nil {
		t.Fatal(err)
	}
	defer r.Close(true)
	var stop atomic.Bool
	var rival sync.WaitGroup
	defer rival.Wait()
	defer stop.Store(true)
	rival.Go(func() {
		for !stop.Load() {
			if f, err := lockFile(path); err == nil {
				t.Error("a second opener locked the path")
				_ = f.Close()
				return
			}
		}
	})
	for range 300 {
		if _, err := r.SetAside(); err != nil {
			t.Fatal(err)
		}
		if r.Name() != path || r.Deleted() {
			t.Fatalf("the locked file %s is not at the path", r.Name())
		}
	}
}

func TestCloseUnlocksWhileAForkedChildHasTheDescriptor(t *testing.T) {
	path := filepath.Join(t.TempDir(), "arena")
	for range 2 {
		r := NewFile(path, 1<<16)
		if err := r.Lock(); err != nil {
			t.Fatal(err)
		}
		inherited, err := unix.Dup(int(r.f.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(inherited) })
		if err := r.Close(false); err != nil {
			t.Fatal(err)
		}
	}
}
