//go:build linux

package conformance

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// startAdvertising starts a stub without TLS, whose routes name the addresses as the nodes of one Set. In the
// space uid, they own blocks of 256 keys in turn. The count is that of the requests for the routes.
func startAdvertising(t *testing.T, host string, addresses ...string) (*stubNode, *atomic.Int32) {
	n := newStubNode(t, host)
	var owners []int
	for i := range addresses {
		owners = append(owners, i)
	}
	ranges := []fields{{"from": "0", "set": "s1"}}
	n.table = fields{
		"map_version": 1,
		"sets":        []fields{{"name": "s1", "version": 1, "nodes": addresses, "owners": owners}},
		"spaces": []fields{
			{"name": "uid", "kind": "uid", "exact": false, "unhashed": false, "ranges": ranges},
			{"name": exact, "kind": "name", "exact": true, "unhashed": false, "ranges": ranges},
		},
	}
	var fetches atomic.Int32
	n.follow(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/routes" {
			fetches.Add(1)
		}
		return false
	})
	n.Start()
	return n, &fetches
}

// relayedSet is a client whose seed and three nodes are each behind a relay. The seed is not among the nodes.
type relayedSet struct {
	session
	nodes []*stubNode
	// relays has those of the nodes, and then that of the seed.
	relays []*relay
}

func openRelayedSet(t *testing.T, d *driver) (s relayedSet) {
	var addresses []string
	for range 3 {
		r := startRelayOn(t, "127.0.0.1", "")
		s.relays, addresses = append(s.relays, r), append(addresses, r.addr)
	}
	for _, r := range s.relays {
		n, _ := startAdvertising(t, "127.0.0.1", addresses...)
		r.repoint(n.Listener.Addr().String(), false)
		s.nodes = append(s.nodes, n)
	}
	seed, _ := startAdvertising(t, "127.0.0.1", addresses...)
	r := startRelayOn(t, "127.0.0.1", seed.Listener.Addr().String())
	s.relays = append(s.relays, r)
	s.session = d.open(t, fields{"urls": []string{"http://" + r.addr}, "timeout_ms": 30_000})
	return s
}

// awaitOnlyNode makes calls until one of the nodes serves them and has all of the client's connections.
func (s relayedSet) awaitOnlyNode(within time.Duration) (index int) {
	s.t.Helper()
	testenv.EventuallySucceeds(s.t, within, func() error {
		s.ok("alloc", fields{"key": "a"}, nil)
		var connected []int
		for i, r := range s.relays {
			if r.accepted.Load() == 0 {
				return fmt.Errorf("address %d has not been checked", i)
			}
			if r.open.Load() > 0 {
				connected = append(connected, i)
			}
		}
		if len(connected) != 1 || connected[0] == len(s.nodes) || s.nodes[connected[0]].allocs.Load() == 0 {
			return fmt.Errorf("the addresses %v have connections, where %d is the seed", connected, len(s.nodes))
		}
		index = connected[0]
		return nil
	})
	return index
}

// testOneNodeHasConnections waits for much less than the minute after which any idle connection is closed.
func testOneNodeHasConnections(t *testing.T, d *driver) {
	openRelayedSet(t, d).awaitOnlyNode(20 * time.Second)
}

// testAllIdleConnectionsDropped does what a NAT gateway does to a process that has been frozen.
func testAllIdleConnectionsDropped(t *testing.T, d *driver) {
	s := openRelayedSet(t, d)
	for i, n := range s.nodes {
		testenv.Eventually(t, patience, "a call at each owner", func() bool {
			before := n.allocs.Load()
			s.in("uid").ok("alloc", fields{"key": fmt.Sprint(256 * i)}, nil)
			return n.allocs.Load() > before
		})
	}
	time.Sleep(100 * time.Millisecond) // The clock of a client may be too coarse to order the last reply and the next call.
	for _, r := range s.relays {
		r.silenced.Store(r.accepted.Load())
	}
	s.in("uid").want("alloc", fields{"key": "0"}, first(1))
	tried := 0
	for _, r := range s.relays {
		for range r.dropped.Range {
			tried++
		}
	}
	if tried != 1 {
		t.Errorf("the call has tried %d dead connections, want 1", tried)
	}
}

// TestUnusedConnectionsAreClosed has the nodes recommend another of them, while the client stays busy.
func TestUnusedConnectionsAreClosed(t *testing.T) {
	testenv.Long(t)
	needSDKs(t)
	forEach(t, "AfterAMinute", startDriverOfEachLanguage(t), func(t *testing.T, d *driver) {
		s := openRelayedSet(t, d)
		next := (s.awaitOnlyNode(patience) + 1) % len(s.nodes)
		for _, n := range s.nodes {
			n.follow(func(w http.ResponseWriter, _ *http.Request) bool {
				w.Header().Set("Seqsvr-Routes", "1 s1 1 "+s.relays[next].addr)
				return false
			})
		}
		testenv.Eventually(t, patience, "a call at the recommended node", func() bool {
			s.ok("alloc", fields{"key": "a"}, nil)
			return s.nodes[next].allocs.Load() > 0
		})
		s.awaitOnlyNode(70 * time.Second)
	})
}

// addRemoteHost gives the test's own network an address that clients take for another machine's.
func addRemoteHost(t *testing.T, host string) {
	output(t, nil, "ip", "address", "replace", host+"/32", "dev", "lo")
}

// withEtc returns a wrapper, in which a driver sees other texts in some files of /etc.
func withEtc(t *testing.T, files map[string]string) []string {
	dir := t.TempDir()
	for name, text := range files {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	script := `for f in "$0"/*; do mount --bind "$f" "/etc/${f##*/}" || exit; done; exec "$@"`
	return []string{"unshare", "--mount", "sh", "-c", script, dir}
}

// callFor makes calls until the routes have been fetched and then for a while, and returns the longest delay of those.
func (s session) callFor(fetches *atomic.Int32, duration time.Duration) (slowest time.Duration) {
	s.t.Helper()
	before := fetches.Load()
	testenv.Eventually(s.t, patience, "a request for the routes", func() bool {
		s.ok("alloc", fields{"key": "a"}, nil)
		return fetches.Load() > before
	})
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(callPause) {
		start := time.Now()
		s.ok("alloc", fields{"key": "a"}, nil)
		slowest = max(slowest, time.Since(start))
	}
	return slowest
}

// wantLogLines fails the test if the driver has written more lines since its log had the given length.
func (d *driver) wantLogLines(t *testing.T, since, most int) {
	t.Helper()
	if text := d.process.Log()[since:]; strings.Count(text, "\n") > most {
		t.Errorf("the client may log %d lines, but has logged:\n%s", most, text)
	}
}

// TestNodeFailuresOfDiscovery has that prefix to get a network of its own.
func TestNodeFailuresOfDiscovery(t *testing.T) {
	needSDKs(t)
	needOwnNetwork(t)
	t.Run("Tunnel", testTunnel)
	t.Run("UnusableAddresses", testUnusableAddresses)
}

// testTunnel has a seed on loopback, which advertises a reachable address that is not.
func testTunnel(t *testing.T) {
	const remote = "192.0.2.1"
	addRemoteHost(t, remote)
	open := func(t *testing.T, d *driver, seedHost string) (session, *stubNode, *atomic.Int32) {
		node := newStubNode(t, remote)
		tunnel, fetches := startAdvertising(t, "127.0.0.1", node.Listener.Addr().String())
		node.table = tunnel.table
		node.Start()
		return d.open(t, fields{"urls": []string{strings.Replace(tunnel.URL, "127.0.0.1", seedHost, 1)}, "token": "t"}), node, fetches
	}
	hosts := withEtc(t, map[string]string{"hosts": "127.0.0.1 localhost tunnel.test\n"})
	drivers := startDriversUnder(t, append(hosts, "env", "-u", "SEQ_DISCOVERY"))
	for _, seedHost := range []string{"127.0.0.1", "localhost", "tunnel.test"} {
		forEach(t, seedHost, drivers, func(t *testing.T, d *driver) {
			logged := len(d.process.Log())
			s, node, fetches := open(t, d, seedHost)
			s.callFor(fetches, 600*time.Millisecond)
			if n := node.connections.Load(); n > 0 {
				t.Errorf("the node got %d connections outside the tunnel, and the token %d times", n, node.tokens.Load())
			}
			d.wantLogLines(t, logged, 1)
		})
	}
	forEach(t, "Explicit", startDriversUnder(t, []string{"env", "SEQ_DISCOVERY=on"}), func(t *testing.T, d *driver) {
		s, node, _ := open(t, d, "127.0.0.1")
		testenv.Eventually(t, patience, "a direct call", func() bool {
			s.ok("alloc", fields{"key": "a"}, nil)
			return node.allocs.Load() > 0
		})
		d.wantLogLines(t, 0, 0)
	})
}

// testUnusableAddresses has a seed that closes each connection, so that every call needs a lookup of its name.
func testUnusableAddresses(t *testing.T) {
	const (
		seedHost, refusing, dropping, mute = "192.0.2.2", "192.0.2.3", "192.0.2.4", "192.0.2.5"
		// A client that waits for a check takes at least 2 s, and for a lookup 5 s.
		delayMax = 1200 * time.Millisecond
	)
	for _, host := range []string{seedHost, refusing, dropping, mute} {
		addRemoteHost(t, host)
	}
	output(t, nil, "iptables", "-A", "INPUT", "-d", dropping, "-j", "DROP")
	nameServer, err := net.ListenPacket("udp", mute+":53")
	must(t, err)
	defer nameServer.Close()
	listener, err := net.Listen("tcp", mute+":"+httpPort) // The kernel accepts its connections.
	must(t, err)
	defer listener.Close()
	etc := withEtc(t, map[string]string{"hosts": seedHost + " seed.test\n", "resolv.conf": "nameserver " + mute + "\n"})

	for name, hosts := range map[string][]string{
		"Refused": {refusing}, "Dropped": {dropping}, "Mute": {mute}, "UnansweredNames": {"n1.test", "n2.test", "n3.test"},
	} {
		var addresses []string
		for _, host := range hosts {
			addresses = append(addresses, host+":"+httpPort)
		}
		forEach(t, name, startDriversUnder(t, etc), func(t *testing.T, d *driver) {
			seed, fetches := startAdvertising(t, seedHost, addresses...)
			seed.Config.SetKeepAlivesEnabled(false)
			options := fields{"urls": []string{strings.Replace(seed.URL, seedHost, "seed.test", 1)}}
			s := d.open(t, options)
			if slowest := s.callFor(fetches, 2500*time.Millisecond); slowest > delayMax {
				t.Errorf("a call took %v", slowest)
			}
			s.ok("close", nil, nil)
			d.wantLogLines(t, 0, 1)
			// The checks of a new client have all of their time ahead of them when the process ends.
			d.open(t, options).callFor(fetches, 100*time.Millisecond)
			took := d.exit()
			t.Logf("the process took %v to exit", took)
			if took > delayMax {
				t.Errorf("want an exit within %v", delayMax)
			}
			d.wantLogLines(t, 0, 2)
		})
	}
}
