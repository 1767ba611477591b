//go:build linux

package conformance

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// startPlainCluster starts one node without TLS or users, so that a client's settings suit any such cluster.
// It returns the node's HTTP address.
func startPlainCluster(t *testing.T, bin string) string {
	host := fmt.Sprintf("127.%d.%d.1", 1+os.Getpid()%250, clusters.Add(1))
	arenas, err := os.MkdirTemp("/dev/shm", "seqsvr-conformance")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(arenas) })
	cmd := exec.Command(bin+"/seqsvr", "run", "--data", cluster.MemoryDir(t), "--arena-dir", arenas, "--advertise-host", host,
		"--listen-host", host, "--listen", rpcPort, "--http", httpPort, "--redis", "", "--spaces", exact+":name:exact", "--insecure")
	create(t, bin, cmd.Args[2:]...)
	cmd.Env = []string{}
	child.StartFor(t, cmd)
	return net.JoinHostPort(host, httpPort)
}

// TestSeedsNameAnotherCluster points load balancers at a new cluster, while the old one stays up.
func TestSeedsNameAnotherCluster(t *testing.T) {
	bin := currentBinaries(t)
	before, after := startPlainCluster(t, bin), startPlainCluster(t, bin)
	var cases sync.WaitGroup // They mostly wait for the clients' checks, so they run at once.
	for name, change := range map[string]repointing{
		"ClosingConnections": {seeds: 1, moved: 1, closes: true},
		"KeepingConnections": {seeds: 1, moved: 1},
		"TwoOfThree":         {seeds: 3, moved: 2},
	} {
		drivers := startDriverOfEachLanguage(t)
		cases.Go(func() {
			forEach(t, name, drivers, func(t *testing.T, d *driver) { change.test(t, d, name, before, after) })
		})
	}
	cases.Wait()
}

// repointing is a change of the load balancers that are a client's seeds.
type repointing struct {
	seeds, moved int
	closes       bool
}

func (change repointing) test(t *testing.T, d *driver, name, before, after string) {
	const oldCount, checkEvery = 1_000_000, 5 * time.Second
	var balancers []*relay
	var urls []string
	for range change.seeds {
		r := startRelayOn(t, "127.0.0.1", before)
		balancers, urls = append(balancers, r), append(urls, "http://"+r.addr)
	}
	s := d.open(t, fields{"urls": urls, "timeout_ms": patience.Milliseconds() / 2})
	key := s.key(name)
	alloc := func() int64 {
		var result struct {
			First int64 `json:"first,string"`
		}
		s.ok("alloc", fields{"key": key}, &result)
		return result.First
	}
	relayed := func() (sum int64) {
		for _, r := range balancers {
			sum += r.bytes.Load()
		}
		return sum
	}
	restarted := d.open(t, fields{"urls": []string{"http://" + after}, "timeout_ms": patience.Milliseconds() / 2})
	restarted.ok("current", fields{"key": key}, nil)
	s.ok("advance", fields{"key": key, "to": fmt.Sprint(oldCount)}, nil)
	testenv.Eventually(t, patience, "a call that bypasses the seeds", func() bool {
		sum := relayed()
		alloc()
		return relayed() == sum
	})
	s.ok("watch", fields{"keys": []string{key}}, nil)
	s.awaitValue(key, alloc())
	// ID calls go to a seed, so the old cluster goes on replying over a connection that the balancer has kept.
	s.ok("new_ids", fields{"kind": "uuid4"}, nil)

	for _, r := range balancers[change.seeds-change.moved:] {
		r.repoint(after, change.closes)
	}
	// The checks reach a moved seed after those that stay. One more interval is for a busy machine.
	deadline := time.Now().Add(time.Duration(change.seeds-change.moved+2) * checkEvery)
	m := s.call("alloc", fields{"key": key})
	for ; m.Error == nil; m = s.call("alloc", fields{"key": key}) {
		if time.Now().After(deadline) {
			t.Fatal("the client stays with the old cluster")
		}
		if !change.closes {
			s.call("new_ids", fields{"kind": "uuid4"})
		}
		time.Sleep(callPause)
	}
	s.refused(m, "wrong_cluster", "restart")
	s.refused(s.call("new_ids", fields{"kind": "uuid4"}), "wrong_cluster", "restart")
	s.awaitUpdate("the other cluster", func(m message) bool { return m.Error != nil && m.Error.Kind == "wrong_cluster" })
	restarted.want("current", fields{"key": key}, `"0"`)

	for _, r := range balancers {
		r.repoint(before, true)
	}
	testenv.Eventually(t, patience, "a call after the correction", func() bool { return s.call("current", fields{"key": key}).Error == nil })
	if got := alloc(); got <= oldCount {
		t.Errorf("got number %d", got)
	}
}

// TestStrayNodeBehindABalancerIsSkipped has a balancer that leads two of three connections to another cluster, and
// allows one request on each.
func TestStrayNodeBehindABalancerIsSkipped(t *testing.T) {
	bin := currentBinaries(t)
	own, stray := startPlainCluster(t, bin), startPlainCluster(t, bin)
	forEach(t, "Calls", startDriverOfEachLanguage(t), func(t *testing.T, d *driver) {
		var mixed atomic.Bool
		var requests atomic.Int32
		forward := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
			target := own
			if mixed.Load() && requests.Add(1)%3 != 0 {
				target = stray
			}
			r.SetURL(&url.URL{Scheme: "http", Host: target})
		}}
		balancer := httptest.NewUnstartedServer(http.StripPrefix("/seq", forward))
		balancer.Config.SetKeepAlivesEnabled(false)
		balancer.Start()
		t.Cleanup(balancer.Close)
		s := d.open(t, fields{"urls": []string{balancer.URL + "/seq"}, "token": "unchecked", "timeout_ms": patience.Milliseconds() / 2})
		for i := range 20 {
			s.want("alloc", fields{"key": s.key("a")}, first(i+1))
			mixed.Store(true)
		}
	})
}
