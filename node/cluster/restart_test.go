package cluster

import (
	"os/exec"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestRestartedNodesKeepTheirAddressesWhileProcessesStart(t *testing.T) {
	testenv.Slow(t)
	c, err := Start(Options{Dir: MemoryDir(t), Stores: 1, Allocs: 1, Sections: 8, Redis: "127.0.0.1:0", LeaseTTL: time.Second})
	must(t, err)
	defer c.Kill()
	must(t, c.WaitReady(t.Context()))

	var starters sync.WaitGroup
	t.Cleanup(starters.Wait)
	for range 2 {
		starters.Go(func() {
			for t.Context().Err() == nil {
				if err := exec.Command("true").Run(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 20 {
		must(t, c.RestartAlloc(0))
	}
	store := c.stores[0]
	for range 40 {
		store.kill()
		must(t, c.restartStore(store))
		if got := c.info.data.Addrs[store.id+"/rpc"]; got != store.rpcAddr {
			t.Fatalf("the store listens at %s, but the AllocSvr calls %s", got, store.rpcAddr)
		}
	}
	must(t, c.WaitReady(t.Context()))
}

func TestDirectoryUnlocksWhileAForkedChildHasTheDescriptor(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		i, err := lockDir(dir, 1, 1)
		must(t, err)
		inherited, err := unix.Dup(int(i.lock.Fd()))
		must(t, err)
		t.Cleanup(func() { _ = unix.Close(inherited) })
		must(t, i.unlock())
	}
}
