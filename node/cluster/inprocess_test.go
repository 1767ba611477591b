package cluster

import (
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Tests that start programs are not parallel here, because others restart nodes; see restart.go.
func TestMain(m *testing.M) {
	testenv.MostlyWaits()
	exit := goleak.Cleanup(func(code int) {
		testenv.RemoveBinaries()
		os.Exit(code)
	})
	goleak.VerifyTestMain(m, append(testenv.IgnoreKitex(), exit)...)
}

func start(t *testing.T, o Options) *Cluster {
	t.Helper()
	o.Logger = testenv.Logger(t)
	begin := time.Now()
	c := StartFor(t, o)
	t.Logf("ready after %v", time.Since(begin))
	return c
}

func stop(t *testing.T, c *Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	must(t, c.Stop(ctx))
}

func dial(t *testing.T, c *Cluster) *client.Client {
	t.Helper()
	cl, err := client.Dial(context.Background(), c.Addrs())
	must(t, err)
	t.Cleanup(func() { cl.Close() })
	return cl
}

func alloc(t *testing.T, cl *client.Client, uid uint64) client.Result {
	t.Helper()
	r, err := cl.Alloc(context.Background(), client.UID(uid))
	must(t, err)
	return r
}

func TestClusterRestartSkipsNoNumbers(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *Cluster){
		"after a stop": stop,
		"after a kill": func(_ *testing.T, c *Cluster) { c.Kill() },
	} {
		t.Run(name, func(t *testing.T) {
			dir := MemoryDir(t)
			var want int64
			for range 3 {
				c := start(t, Options{Dir: dir})
				cl := dial(t, c)
				for range 5 {
					want++
					if r := alloc(t, cl, 7); r.First != want || r.Discontinuity != nil {
						t.Fatalf("got %+v, want %d", r, want)
					}
				}
				end(t, c)
				cl.Close()
			}
		})
	}
}

func TestStoresKeepTheirNamesWhenDataDirectoryIsReused(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, name := range []string{"n1", "s1"} {
		dir := MemoryDir(t)
		if name == "s1" {
			must(t, os.Mkdir(filepath.Join(dir, "s3"), 0o755))
		}
		for range 2 {
			c := start(t, Options{Dir: dir})
			if got := c.stores[0].id; got != name {
				t.Errorf("the first store is called %s, not %s", got, name)
			}
			stop(t, c)
		}
	}
}

func TestCountersContinueAfterRestartOnOtherPorts(t *testing.T) {
	testenv.Slow(t)
	dir := MemoryDir(t)
	c := start(t, Options{Dir: dir})
	for want := int64(1); want <= 3; want++ {
		if r := alloc(t, dial(t, c), 7); r.First != want {
			t.Fatalf("got %+v, want %d", r, want)
		}
	}
	stop(t, c)
	for name, addr := range c.info.data.Addrs {
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		defer ln.Close()
	}
	before := maps.Clone(c.info.data.Addrs)
	c = start(t, Options{Dir: dir})
	for name, addr := range c.info.data.Addrs {
		if addr == before[name] {
			t.Errorf("%s is on %s still", name, addr)
		}
	}
	if r := alloc(t, dial(t, c), 7); r.First != 4 || r.Discontinuity != nil {
		t.Fatalf("got %+v, want 4", r)
	}
	stop(t, c)
}

func TestDataDirectoryIsLockedByRunningCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := MemoryDir(t)
	c := start(t, Options{Dir: dir})
	_, err := Start(Options{Dir: dir})
	var inUse *InUseError
	if !errors.As(err, &inUse) || inUse.PID == "" {
		t.Fatalf("%v", err)
	}
	stop(t, c)
	if _, err := Start(Options{Dir: dir, Stores: 5}); err == nil {
		t.Fatal("another number of stores was accepted")
	}
}

func TestTakenHTTPAddressIsReportedWhileRedisIsOff(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer taken.Close()
	_, err = Start(Options{Dir: MemoryDir(t), HTTP: taken.Addr().String()})
	if err == nil || !strings.Contains(err.Error(), "choose another address") {
		t.Fatalf("got %v", err)
	}
}
