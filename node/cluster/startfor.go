package cluster

import (
	"context"
	"os"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

const (
	sharedMemory = "/dev/shm"
	// sharedMemoryMin is the free space that a test cluster needs there. Containers often have
	// only 64 MB.
	sharedMemoryMin = 2 << 30
)

// T is the subset of testing.TB that this package's test helpers use.
type T interface {
	Helper()
	Fatal(args ...any)
	Cleanup(f func())
	TempDir() string
}

// StartFor starts a cluster for a test, waits until it is ready, and kills it when the test ends.
// Unless o.Dir is set, it uses a [MemoryDir]. A benchmark should therefore set o.Dir.
//
// By default the cluster tolerates a busy machine: its lease is 5 s, and the election timeout of
// several stores is 1 s. With a shorter o.LeaseTTL, it has production's election timeout.
func StartFor(t T, o Options) *Cluster {
	t.Helper()
	if o.Dir == "" {
		o.Dir = MemoryDir(t)
	}
	o.LeaseTTL, o.RaftTimeout = TolerantTimeouts(o.LeaseTTL, o.RaftTimeout, o.Stores)
	set(&o.StopLinger, time.Millisecond)
	c, err := Start(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := c.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return c
}

// MemoryDir returns a temporary directory for a test cluster, in shared memory or, failing that, on
// disk. A leader steps down when a log write stalls, so a disk that other tests keep busy causes
// elections, and these interrupt admin calls.
func MemoryDir(t T) string {
	if free, err := format.Free(sharedMemory); err != nil || free < sharedMemoryMin {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(sharedMemory, "seqsvr-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
