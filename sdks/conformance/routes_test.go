//go:build linux

package conformance

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// addSet adds a Set of one node.
func (c *testCluster) addSet(name string) {
	arenas, err := os.MkdirTemp("/dev/shm", "seqsvr-conformance")
	must(c.t, err)
	number := strconv.Itoa(len(c.nodes) + 1)
	n := &testNode{name: "n" + number, host: strings.TrimSuffix(c.nodes[0].host, "1") + number, arenas: arenas}
	output(c.t, nil, c.bin+"/seqsvr", "init", "--set", name, "--nodes", n.name+"="+n.host+":"+rpcPort,
		"--data", "data", "--out", c.dir)
	c.start(n)
	c.t.Cleanup(func() { c.kill(n); os.RemoveAll(arenas) })
	testenv.Eventually(c.t, patience, "the Set "+name, func() bool {
		cmd := exec.Command(c.bin+"/seqctl", "set", "create", name, "--stores", n.host+":27110")
		cmd.Env = c.adminEnv()
		return cmd.Run() == nil
	})
	c.nodes = append(c.nodes, n)
	c.awaitStatus(readPath, c.token, http.StatusOK)
}

// moveQuarter migrates a quarter of both kinds of space.
func (c *testCluster) moveQuarter(quarter uint64, from, to string) {
	positions := fmt.Sprint(quarter<<62, "-", (quarter+1)<<62)
	for _, space := range []string{exact, "conv"} {
		c.seqctl("--space", space, "set", "move", "--from", from, "--to", to, "--range", positions, "--yes")
	}
}

var framesAllocations = regexp.MustCompile(`(?m)^seqsvr_requests_total\{.*operation="alloc",protocol="frames"\} (\S+)`)

// forwarded counts the allocations that running nodes have received from other nodes.
func (c *testCluster) forwarded() (total int) {
	for _, n := range c.nodes {
		if !n.process.Running() {
			continue
		}
		r, err := http.NewRequest(http.MethodGet, n.url()+"/metrics", nil)
		must(c.t, err)
		r.Header.Set("Authorization", "Bearer "+c.token)
		resp, err := c.web.Do(r)
		must(c.t, err)
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		must(c.t, err)
		for _, match := range framesAllocations.FindAllSubmatch(text, -1) {
			count, err := strconv.ParseFloat(string(match[1]), 64)
			must(c.t, err)
			total += int(count)
		}
	}
	return total
}

const roundCalls = 200

// forwardedInRound makes calls one by one, so that each forwarded call is one request.
func (c *testCluster) forwardedInRound(s session) int {
	before := c.forwarded()
	for i := range roundCalls {
		s.in([]string{exact, "conv"}[i%2]).ok("alloc", fields{"key": s.key(fmt.Sprint(i))}, nil)
	}
	return c.forwarded() - before
}

// checkBatch allocates three times for each key in one batch, and checks that its numbers follow the last.
func (s session) checkBatch(last map[string]int64) {
	var keys []string
	for i := range 60 {
		keys = append(keys, s.key(fmt.Sprint(s.space, i%20)))
	}
	m := s.call("alloc_many", fields{"keys": keys})
	firsts := regexp.MustCompile(`"first": ?"(\d+)"`).FindAllSubmatch(m.OK, -1)
	if len(firsts) != len(keys) {
		s.t.Errorf("%s: a call failed: %v", s.name, m)
		return
	}
	for i, key := range keys {
		got, _ := strconv.ParseInt(string(firsts[i][1]), 10, 64)
		if got <= last[key] || s.space == exact && got != last[key]+1 {
			s.t.Errorf("%s got %d after %d", key, got, last[key])
		}
		last[key] = got
	}
}

func TestRoutesWithThreeSets(t *testing.T) {
	testenv.Long(t)
	c := startCluster(t, currentBinaries(t), 3)
	drivers := startDriverOfEachLanguage(t)
	c.addSet("s2")
	c.addSet("s3")
	c.moveQuarter(0, "s1", "s2")
	c.moveQuarter(1, "s1", "s3")
	c.seeds = c.urls()[:1]
	lasts := map[session]map[string]int64{}
	for _, d := range drivers {
		lasts[d.open(t, c.options())] = map[string]int64{}
	}
	if n := c.forwardedInRound(drivers[0].open(t, c.options().with(fields{"discovery": false}))); n < roundCalls/3 {
		t.Errorf("only %d of %d calls were forwarded without discovery", n, roundCalls)
	}
	underLoad := func(change func()) {
		var done atomic.Bool
		var callers sync.WaitGroup
		defer callers.Wait()
		defer done.Store(true)
		for s, last := range lasts {
			callers.Go(func() {
				for final := false; !final; time.Sleep(100 * time.Millisecond) {
					final = done.Load()
					s.checkBatch(last)
					s.in("conv").checkBatch(last)
				}
			})
		}
		change()
	}
	after := func(what string, change func()) {
		underLoad(change)
		for s := range lasts {
			testenv.Eventually(t, patience, s.name+" to have under 1 % forwarded after "+what, func() bool {
				n := c.forwardedInRound(s)
				t.Logf("after %s, %s had %d of %d calls forwarded", what, s.name, n, roundCalls)
				return 100*n < roundCalls
			})
		}
	}
	after("the start", func() {})
	after("a migration", func() { c.moveQuarter(2, "s1", "s2") })
	if slices.Contains(languages(), "python") {
		env := append(c.appEnv(), "SEQ_URLS="+c.seeds[0], "PYTHONPATH=../python/src")
		output(t, env, "../python/.venv/bin/python", "../python/conformance/forking.py")
	}
	after("the loss of the only seed", func() { c.kill(c.nodes[0]) })
}

// The proxy replaces the nodes' port in the routes with one where nothing listens.
func TestCallsBehindAProxyWithTheNodesUnreachable(t *testing.T) {
	testenv.Long(t)
	c, drivers := startCluster(t, currentBinaries(t), 3), startDrivers(t)
	target, err := url.Parse(c.nodes[0].url())
	must(t, err)
	var tables atomic.Int32
	server := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport: &http.Transport{TLSClientConfig: c.tls()}, ErrorLog: log.New(io.Discard, "", 0),
		ModifyResponse: func(resp *http.Response) error {
			if resp.Request.URL.Path != "/v1/routes" {
				return nil
			}
			tables.Add(1)
			text, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			resp.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(text, []byte(":"+httpPort), []byte(":27181"))))
			return err
		},
	})
	t.Cleanup(server.Close)
	c.seeds = []string{server.URL}
	testCalls(t, c, drivers)
	if tables.Load() == 0 {
		t.Error("no client has tried discovery")
	}
}
