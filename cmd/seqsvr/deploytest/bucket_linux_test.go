package deploytest_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// loopbackCluster is three nodes that upload their backups. Each has a directory for all its disks.
type loopbackCluster struct {
	*shell
	nodes []*process
	http  []string
	ctl   string
}

func newLoopbackCluster(t *testing.T, endpoint string) *loopbackCluster {
	c := &loopbackCluster{shell: newShell(t)}
	c.settings = append(c.settings, servers.BucketEnv()...)
	c.settings = append(c.settings, "AWS_ENDPOINT_URL=http://"+endpoint)
	var peers, flags, servers []string
	for i := 1; i <= 3; i++ {
		raft, store, client := testenv.FreeAddr(t), testenv.FreeAddr(t), testenv.FreeAddr(t)
		peers, servers = append(peers, fmt.Sprintf("n%d=%s/%s", i, raft, store)), append(servers, client)
		c.http = append(c.http, testenv.FreeAddr(t))
		flags = append(flags, fmt.Sprintf("--node n%[1]d --data m%[1]d/data --backup-dir m%[1]d/backups --arena-dir m%[1]d/shm --listen %s "+
			"--raft-listen %s --store-listen %s --admin-listen %s --redis= --http %s", i, client, raft, store, testenv.FreeAddr(t), c.http[i-1]))
	}
	c.ctl = "seqctl --timeout 1m --server " + strings.Join(servers, ",") + " "
	c.run("mkdir -p m1/shm m2/shm m3/shm")
	for _, own := range flags {
		c.nodes = append(c.nodes, c.start("seqsvr run --backup-url s3://backups/chat --peers "+strings.Join(peers, ",")+" "+own))
	}
	awaitReady(c.nodes...)
	return c
}

func (c *loopbackCluster) loseEverything() {
	for _, p := range c.nodes {
		p.kill()
	}
	c.run("rm -r m1 m2 m3; mkdir -p m1/shm m2/shm m3/shm")
}

func (c *loopbackCluster) allocAbove(last int64) int64 {
	c.Helper()
	out := c.run(c.ctl + "alloc 7 --output json")
	first, _ := strconv.ParseInt(regexp.MustCompile(`"first":(\d+)`).FindStringSubmatch(out)[1], 10, 64)
	if first <= last {
		c.Fatalf("after %d: %s", last, out)
	}
	return first
}

func TestClusterIsRecoveredFromTheBucketAlone(t *testing.T) {
	testenv.Long(t)
	c := newLoopbackCluster(t, servers.StartBucket(t))
	c.run(c.ctl + "advance 7 --to 5000000000")
	last := c.allocAbove(5_000_000_000)
	c.eventually("seqctl verify s3://backups/chat | grep ' 1 keys'")
	c.eventually(c.ctl + "status | grep 'newest upload.* old, in s3://backups/chat'")
	c.eventually("curl -s http://" + c.http[0] + "/metrics | grep ^seqsvr_store_backup_upload_age_seconds")
	c.fails("seqctl verify s3://backups/other", "it has no backup")
	c.fails("AWS_SECRET_ACCESS_KEY=wrong seqctl verify s3://backups/chat", "signature")

	for range 2 { // The second loss may come before the recovered cluster has uploaded anything.
		c.loseEverything()
		c.run(recoverLine(c.nodes[0], "--backup s3://backups/chat"))
		startAll(c.nodes...)
		last = c.allocAbove(last)
	}

	// recover counts the bucket among its copies, and refuses while it cannot see it.
	c.run(c.ctl + "backup old")
	c.run(c.ctl + "advance 7 --to 9000000000;" + c.ctl + "advance 8 --to 9000000000")
	last = c.allocAbove(last)
	c.eventually("seqctl verify s3://backups/chat | grep ' 2 keys'")
	c.loseEverything()
	line := recoverLine(c.nodes[0], "--backup old")
	c.fails("AWS_SECRET_ACCESS_KEY=wrong "+line, "--exclude s3://backups/chat")
	c.run(line, "using counters of s3://backups/chat/s1-")
	startAll(c.nodes...)
	c.allocAbove(last)
}

func TestUnreachableBucketDelaysOnlyARestartOfAllStores(t *testing.T) {
	testenv.Long(t)
	var outage atomic.Bool
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: servers.StartBucket(t)})
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if outage.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	c := newLoopbackCluster(t, front.Listener.Addr().String())
	c.run(c.ctl + "advance 7 --to 5000000000")
	last := c.allocAbove(5_000_000_000)
	c.eventually("seqctl verify s3://backups/chat | grep ' 1 keys'")

	// A rolling restart goes on serving, also with a node that has lost its disk.
	outage.Store(true)
	for i, p := range c.nodes {
		if stop(p); i == 2 {
			c.run("rm -r m3; mkdir -p m3/shm")
		}
		startAll(p)
		last = c.allocAbove(last)
	}
	c.eventually(c.ctl + "status | grep 'the bucket s3://backups/chat is not up to date'")
	c.fails(c.ctl+"status --check", "backups fail on")

	stop(c.nodes...)
	for _, p := range c.nodes {
		p.start()
	}
	c.eventually("curl -s http://" + strings.Join(c.http, "/readyz http://") + "/readyz | grep 'all stores have restarted.*without backup_url'")
	waits := c.ctl + "--timeout 5s status | grep 'Set s1 waits for its bucket'"
	c.eventually(waits)
	c.fails(c.ctl+"--timeout 2s alloc 7", "waits for its bucket")
	c.run("! " + c.ctl + "--timeout 5s status | grep -E 'Recover lost data|backups fail'")
	stop(c.nodes...) // The remedy may need a stop, which has nothing to release.
	for _, p := range c.nodes {
		p.start()
	}
	c.eventually(waits)
	outage.Store(false)
	last = c.allocAbove(last)

	// A Set without data is closed whatever the bucket has, so it does not wait.
	outage.Store(true)
	c.loseEverything()
	for _, p := range c.nodes {
		p.start()
	}
	c.eventually(c.ctl + "status | grep 'is closed'")
	c.fails(c.ctl+"reopen --new --yes", "make the bucket readable")
	outage.Store(false)
	c.fails(c.ctl+"reopen --new --yes", "has existed before")
	c.loseEverything()
	c.run(recoverLine(c.nodes[0], "--backup s3://backups/chat"))
	startAll(c.nodes...)
	c.allocAbove(last)
}
