//go:build linux

package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

const (
	// stallMax is the longest that a call or a watch of an exact space may wait for a failed node.
	stallMax = 2 * time.Second
	// faultDuration exceeds stallMax, so that a client which merely waits for the node fails.
	faultDuration = 2500 * time.Millisecond
	// Raft's timeouts are random, and a split vote can use up stallMax whatever a client does. If the
	// Go SDK waited for longer than longElection, the excess is the election's and is not counted.
	longElection = 1500 * time.Millisecond
	// callPause keeps the load light, so that the stalls are those of the faults.
	callPause = 25 * time.Millisecond
)

// needOwnNetwork skips the test unless it has a new network namespace, whose firewall it may change.
func needOwnNetwork(t *testing.T) {
	interfaces, err := net.Interfaces()
	must(t, err)
	inUse := slices.ContainsFunc(interfaces, func(i net.Interface) bool { return i.Flags&net.FlagUp != 0 })
	if inUse || os.Geteuid() != 0 {
		t.Skip("needs root and a new network namespace, which sdks/conformance/run makes")
	}
	output(t, nil, "ip", "link", "set", "lo", "up")
	t.Cleanup(func() { must(t, exec.Command("ip", "link", "set", "lo", "down").Run()) }) // for the next test
}

// cutOff drops the packets between a node and the other nodes. Clients still reach it.
func (c *testCluster) cutOff(n *testNode) {
	for _, other := range c.nodes {
		if other == n {
			continue
		}
		for from, to := range map[*testNode]*testNode{n: other, other: n} {
			output(c.t, nil, "iptables", "-A", "OUTPUT", "-m", "owner", "--gid-owner", fmt.Sprint(from.group), "-d", to.host, "-j", "DROP")
		}
	}
}

// TestNodeFailures fails each node in turn, and so reaches the leader and every client's node.
func TestNodeFailures(t *testing.T) {
	bin := currentBinaries(t)
	needOwnNetwork(t)
	c, drivers := startFailoverCluster(t, bin), startDrivers(t)
	signal := func(s syscall.Signal) func(*testNode) {
		return func(n *testNode) { must(t, n.process.Signal(s)) }
	}
	forEach(t, "WarmUp", drivers, func(t *testing.T, d *driver) {
		s := d.open(t, c.options())
		for i := range 100 {
			s.want("alloc", fields{"key": s.key("a")}, first(i+1))
		}
	})
	for _, f := range []fault{
		{"Killed", c.kill, c.start},
		{"Frozen", signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
		{"CutOff", c.cutOff, func(*testNode) { output(t, nil, "iptables", "-F", "OUTPUT") }},
	} {
		t.Run(f.name, func(t *testing.T) {
			outage, stall := f.run(t, c, drivers)
			if stall-max(0, outage-longElection) > stallMax {
				t.Fatalf("an SDK stalled for %v, and the Go SDK for %v", stall, outage)
			}
			if outage >= faultDuration {
				t.Fatalf("the Go SDK stalled for %v, which is as long as the fault", outage)
			}
		})
	}
}

type fault struct {
	name         string
	inject, heal func(*testNode)
}

// run injects the fault into each node, checks the numbers, and returns the longest stalls of the
// Go SDK and of the others.
func (f fault) run(t *testing.T, c *testCluster, drivers []*driver) (outage, stall time.Duration) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var loads []*load
	for _, s := range startWatching(t, drivers, c.options()) {
		loads = append(loads, startLoad(ctx, s))
	}
	var reference sync.WaitGroup
	sdk := c.goSDK()
	reference.Go(func() {
		for ctx.Err() == nil {
			start := time.Now()
			sdk.Alloc(ctx, client.Name(exact, "reference"))
			outage = max(outage, time.Since(start))
			time.Sleep(callPause)
		}
	})
	for _, n := range c.nodes {
		f.inject(n)
		time.Sleep(faultDuration)
		f.heal(n)
		c.awaitReady()
		c.awaitStatus(readPath, c.token, http.StatusOK)
		time.Sleep(time.Second) // the node's store catches up before the next one fails
	}
	stop()
	reference.Wait()
	for _, l := range loads {
		stall = max(stall, l.verify())
	}
	return outage, stall
}

// load is four callers on two keys, of which the session watches "a".
type load struct {
	session
	started time.Time
	callers sync.WaitGroup

	mu      sync.Mutex
	numbers map[string][]int64
	slowest time.Duration
}

func startLoad(ctx context.Context, s session) *load {
	l := &load{session: s, started: time.Now(), numbers: map[string][]int64{s.key("a"): {1}}}
	for _, name := range []string{"a", "a", "b", "b"} {
		l.callers.Go(func() {
			for ctx.Err() == nil {
				l.alloc(s.key(name))
				time.Sleep(callPause)
			}
		})
	}
	return l
}

func (l *load) alloc(key string) {
	start := time.Now()
	m := l.call("alloc", fields{"key": key})
	var result struct {
		First int64 `json:"first,string"`
	}
	if m.Error != nil || json.Unmarshal(m.OK, &result) != nil {
		l.t.Errorf("%s: %v", l.name, m)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.numbers[key], l.slowest = append(l.numbers[key], result.First), max(l.slowest, m.arrived.Sub(start))
}

// verify checks the numbers and the watch's updates, and returns the longest stall.
func (l *load) verify() time.Duration {
	l.callers.Wait()
	for key, numbers := range l.numbers {
		slices.Sort(numbers)
		for i, n := range numbers {
			if n != int64(i+1) {
				l.t.Errorf("%s is not 1..n: number %d is %d", key, i+1, n)
				break
			}
		}
		l.want("current", fields{"key": key}, fmt.Sprintf(`"%d"`, len(numbers)))
	}
	l.awaitValue(l.key("a"), int64(len(l.numbers[l.key("a")])))
	var silence time.Duration
	previous := message{Current: -1, arrived: l.started}
	for _, m := range l.updates() {
		if m.Error != nil || m.Current <= previous.Current {
			l.t.Errorf("%s: the watch reported %d after %d, with error %v", l.name, m.Current, previous.Current, m.Error)
		}
		silence, previous = max(silence, m.arrived.Sub(previous.arrived)), m
	}
	l.t.Logf("%s: the slowest call took %.2f s, and the watch paused for %.2f s", l.driver.name, l.slowest.Seconds(), silence.Seconds())
	return max(l.slowest, silence)
}
