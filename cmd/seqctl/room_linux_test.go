package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

func mountTmpfs(t *testing.T, size string) (dir string) {
	dir = t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Skip("cannot mount a tmpfs:", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// startOnSmallDisk returns a server, and a function that fills its disk up to the given free megabytes.
func startOnSmallDisk(t *testing.T, logDelay string) (server string, leaveFree func(mb int64)) {
	dir := mountTmpfs(t, "400m")
	c, err := cluster.Start(cluster.Options{
		Dir: filepath.Join(dir, "c"), Stores: 1, Allocs: 1, Spaces: spacesWithTrial(),
		Store: func(c *node.StoreConfig) { c.LogDelay = logDelay },
	})
	testenv.Must(t, err)
	t.Cleanup(c.Kill)
	testenv.Must(t, c.WaitReady(t.Context()))
	return c.Endpoints().RPC, func(mb int64) {
		ballast, err := os.Create(filepath.Join(dir, "ballast"))
		testenv.Must(t, err)
		defer ballast.Close()
		free, err := format.Free(dir)
		testenv.Must(t, err)
		testenv.Must(t, unix.Fallocate(int(ballast.Fd()), 0, 0, int64(free)-mb<<20))
	}
}

func rowsOfRooms(count int) string {
	var rows strings.Builder
	for i := range count {
		fmt.Fprintf(&rows, "room-%d,5\n", i)
	}
	return rows.String()
}

func TestImportAndDropAreRefusedWithoutRoom(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	server, leaveFree := startOnSmallDisk(t, "")
	rows := rowsOfRooms(50_000)
	leaveFree(12)
	expectRun(t, server, rows, "--space trial import - --dry-run", 0, "would be refused")
	expectRun(t, server, rows, "--space trial import -", 1, "nothing was imported", "50000 keys need about 15 MB")
	leaveFree(100)
	expectRun(t, server, rows, "--space trial import -", 0, "50000 raised")

	leaveFree(6)
	expectRun(t, server, "", "space drop trial --force --yes", 1, "keys need about", "nothing was dropped")
	expectRun(t, server, "a,5\n", "--space later import -", 0, "1 raised")
	// The disk fills after the check.
	leaveFree(100)
	errs := &interruptingWriter{at: "making space", interrupt: func() { leaveFree(6) }}
	paused := &interruptingWriter{at: "paused until there is room", interrupt: sync.OnceFunc(func() { leaveFree(100) })}
	args := strings.Fields("--timeout 30s --server " + server + " space drop trial --force --yes")
	code := runUntil(t.Context(), args, nil, io.Discard, io.MultiWriter(errs, paused))
	if code != 0 || !strings.Contains(errs.String(), paused.at) {
		t.Errorf("exit %d: %s", code, errs)
	}
}

func TestImportStopsWhenAnotherWriterFillsTheDisk(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	delay := filepath.Join(t.TempDir(), "delay")
	server, leaveFree := startOnSmallDisk(t, delay)
	testenv.Must(t, os.WriteFile(delay, []byte("200ms"), 0o600))
	errs := &interruptingWriter{at: "import: ", interrupt: sync.OnceFunc(func() { leaveFree(7) })}
	args := strings.Fields("--timeout 30s --server " + server + " --space trial import -")
	code := runUntil(t.Context(), args, strings.NewReader(rowsOfRooms(500_000)), io.Discard, errs)
	if code != 1 || !strings.Contains(errs.String(), "safe to repeat: the disk of store") {
		t.Errorf("exit %d: %s", code, errs)
	}
	expectRun(t, server, "", "alloc 7", 0)
}

func TestImportAndDropWorkOnAFileSystemWithoutASize(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := cluster.StartFor(t, cluster.Options{Dir: filepath.Join(mountTmpfs(t, "0"), "c"), Stores: 1, Allocs: 1, Spaces: spacesWithTrial()})
	expectRun(t, c.Endpoints().RPC, rowsOfRooms(5000), "--space trial import -", 0, "5000 raised")
	expectRun(t, c.Endpoints().RPC, "", "space drop trial --force --yes", 0)
}

func TestStoreServesWithoutRoomForItsWALAndCreatesItLater(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := mountTmpfs(t, "7m")
	c := cluster.StartFor(t, cluster.Options{
		Dir: filepath.Join(dir, "c"), Stores: 1, Allocs: 1, ArenaPath: func(node string) string { return filepath.Join(t.TempDir(), node) },
	})
	hasWAL := func() (found bool) {
		filepath.WalkDir(dir, func(path string, _ os.DirEntry, _ error) error {
			found = found || filepath.Base(path) == format.WALFile
			return nil
		})
		return found
	}
	expectRun(t, c.Endpoints().RPC, "", "space add chat:name --exact", 0)
	expectRun(t, c.Endpoints().RPC, "", "--space chat alloc room -o json", 0, `"first":1,`)
	if hasWAL() {
		t.Fatal("the file has taken most of the free space")
	}
	testenv.Must(t, unix.Mount("tmpfs", dir, "tmpfs", unix.MS_REMOUNT, "size=100m"))
	testenv.Eventually(t, 2*time.Minute, "raft.wal", hasWAL)
	expectRun(t, c.Endpoints().RPC, "", "--space chat alloc room -o json", 0, `"first":2,`)
}
