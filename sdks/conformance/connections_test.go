//go:build linux

package conformance

import (
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func openThroughRelay(t *testing.T, c *testCluster, d *driver) (*relay, session) {
	r := startRelay(t, c.nodes[0])
	return r, d.open(t, c.options().with(fields{"urls": []string{"https://" + r.addr}, "discovery": false}))
}

func testConnections(t *testing.T, c *testCluster, drivers []*driver) {
	forEach(t, "EndedCallIsNeverSent", drivers, func(t *testing.T, d *driver) {
		r, s := openThroughRelay(t, c, d)
		r.hold.Lock()
		s.refused(s.call("alloc", fields{"key": s.key("a"), "timeout_ms": 200}), "unavailable", "")
		r.hold.Unlock()
		// This call follows the ended one in the key's order.
		s.want("alloc", fields{"key": s.key("a")}, first(1))
		s.want("current", fields{"key": s.key("a")}, `"1"`)
	})
	forEach(t, "DeadIdleConnections", drivers, func(t *testing.T, d *driver) {
		const idle = 16
		r, s := openThroughRelay(t, c, d)
		var burst []fields
		for i := range idle {
			burst = append(burst, s.request("new_ids", fields{"kind": "uuid4", "count": i + 1}))
		}
		testenv.Eventually(t, patience, "many idle connections", func() bool {
			d.send(burst...)
			return r.open.Load() >= idle/2
		})
		silent := r.accepted.Load()
		r.silenced.Store(silent)
		// Trying eight connections in turn would take 7 s.
		s.want("alloc", fields{"key": s.key("a"), "timeout_ms": 6500}, first(1))
	})
}

// TestNodeFailuresBehindOneName gives the SDKs one host name, whose first address fails.
func TestNodeFailuresBehindOneName(t *testing.T) {
	bin := currentBinaries(t)
	needOwnNetwork(t)
	c := startFailoverCluster(t, bin)
	var lines strings.Builder
	for _, n := range c.nodes {
		fmt.Fprintln(&lines, n.host, sharedName)
	}
	withHosts := withEtc(t, map[string]string{"hosts": lines.String()})
	var drivers []*driver
	for _, language := range languages() {
		drivers = append(drivers, startDriverUnder(t, withHosts, language))
	}
	options := c.options().with(fields{"urls": []string{"https://" + sharedName + ":" + httpPort}})
	signal := func(s syscall.Signal) func(*testNode) {
		return func(n *testNode) { must(t, n.process.Signal(s)) }
	}
	for _, f := range []fault{
		{"Frozen", signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
		{"Killed", c.kill, c.start},
		{"CutOff", c.cutOff, func(*testNode) { output(t, nil, "iptables", "-F", "OUTPUT") }},
	} {
		t.Run(f.name, func(t *testing.T) {
			// The resolver chooses the first address, so each node fails in turn.
			for _, n := range c.nodes {
				sessions := startWatching(t, drivers, options)
				f.inject(n)
				for _, s := range sessions {
					s.want("alloc", fields{"key": s.key("a")}, first(2))
					s.awaitValue(s.key("a"), 2)
					s.ok("close", nil, nil)
				}
				f.heal(n)
				c.awaitReady()
				c.awaitStatus(readPath, c.token, http.StatusOK)
			}
		})
	}
}
