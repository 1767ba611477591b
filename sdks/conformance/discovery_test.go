//go:build linux

package conformance

import (
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// stubNode answers every allocation with the number 1. Its certificate is for 127.0.0.1.
type stubNode struct {
	*httptest.Server
	table                                 fields
	foreign, hangs, hidesRoutes, refuses  atomic.Bool
	connections, requests, tokens, allocs atomic.Int32
	// heads counts the HEAD requests. A seed gets each on a connection of its own, as a check of its cluster.
	heads atomic.Int32
	// ordinals numbers the connections by their remote addresses. allocOrdinal is that of the latest allocation.
	ordinals     sync.Map
	allocOrdinal atomic.Int32
	// script, unless it is nil, sees each request first, and reports whether it has answered.
	script atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]
	// Handshakes wait while this is locked.
	handshakes sync.RWMutex
}

func newStubNode(t *testing.T, host string) *stubNode {
	listener, err := net.Listen("tcp", host+":0")
	must(t, err)
	n := &stubNode{}
	n.Server = &httptest.Server{Listener: listener, Config: &http.Server{
		Handler: n, ErrorLog: log.New(io.Discard, "", 0),
		ConnState: func(c net.Conn, state http.ConnState) {
			if state == http.StateNew {
				n.ordinals.Store(c.RemoteAddr().String(), n.connections.Add(1))
			}
		},
	}}
	n.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		n.handshakes.RLock()
		defer n.handshakes.RUnlock()
		return n.TLS, nil
	}}
	t.Cleanup(func() { n.CloseClientConnections(); n.Close() })
	return n
}

func (n *stubNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body struct{ Keys []string }
	text, _ := io.ReadAll(r.Body)
	json.Unmarshal(text, &body)
	n.requests.Add(1)
	if r.Method == http.MethodHead {
		n.heads.Add(1)
	}
	if r.Header.Get("Authorization") != "" {
		n.tokens.Add(1)
	}
	w.Header().Set("Seqsvr-Cluster-Id", fmt.Sprint("foreign-", n.foreign.Load()))
	w.Header().Set("Seqsvr-Routes", "1 s1 1")
	if script := n.script.Load(); script != nil && (*script)(w, r) {
		return
	}
	switch {
	case n.hangs.Load(), n.hidesRoutes.Load() && r.URL.Path == "/v1/routes":
		<-r.Context().Done()
	case n.refuses.Load():
		w.WriteHeader(http.StatusUnauthorized)
	case r.URL.Path == "/v1/alloc":
		n.allocs.Add(1)
		ordinal, _ := n.ordinals.Load(r.RemoteAddr)
		n.allocOrdinal.Store(ordinal.(int32))
		var results []fields
		for _, key := range body.Keys {
			results = append(results, fields{"key": key, "first": 1, "count": 1, "prev": 0, "replayed": false})
		}
		json.NewEncoder(w).Encode(fields{"results": results})
	default:
		json.NewEncoder(w).Encode(n.table)
	}
}

func (n *stubNode) follow(script func(http.ResponseWriter, *http.Request) bool) {
	n.script.Store(&script)
}

// stubSets is a client of two Sets. The seed has the uids below 1000, and the other node the rest.
type stubSets struct {
	session
	seed, other *stubNode
}

func openStubSets(t *testing.T, d *driver, otherHost string, options fields) stubSets {
	seed, other := newStubNode(t, "127.0.0.1"), newStubNode(t, otherHost)
	set := func(name string, n *stubNode) fields {
		return fields{"name": name, "version": 1, "nodes": []string{n.Listener.Addr().String()}, "owners": []int{0}}
	}
	ranges := []fields{{"from": "0", "set": "s1"}, {"from": "1000", "set": "s2"}}
	space := fields{"name": "uid", "kind": "uid", "exact": false, "unhashed": false, "ranges": ranges}
	seed.table = fields{"map_version": 1, "spaces": []fields{space}, "sets": []fields{set("s1", seed), set("s2", other)}}
	other.table = seed.table
	seed.StartTLS()
	other.StartTLS()
	ca := t.TempDir() + "/ca.crt"
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: seed.Certificate().Raw}), 0o600))
	// No attempt becomes overdue, so a call that waits for a hanging node fails.
	base := fields{"urls": []string{seed.URL}, "ca": ca, "token": "t", "timeout_ms": 30_000, "attempt_timeout_ms": 70_000}
	return stubSets{d.open(t, base.with(options)).in("uid"), seed, other}
}

// callUntil allocates for a key of the second Set until a count has grown by n.
func (s stubSets) callUntil(what string, count *atomic.Int32, n int32) {
	s.t.Helper()
	n += count.Load()
	testenv.Eventually(s.t, patience, what, func() bool {
		s.ok("alloc", fields{"key": "1000"}, nil)
		return count.Load() >= n
	})
}

func TestDiscovery(t *testing.T) {
	needSDKs(t)
	drivers := startDriverOfEachLanguage(t)
	forEach(t, "AnAddressThatPassesToAnotherClusterGetsNoToken", drivers, func(t *testing.T, d *driver) {
		s := openStubSets(t, d, "127.0.0.1", nil)
		s.callUntil("a direct call", &s.other.allocs, 1)
		s.other.foreign.Store(true)
		s.other.CloseClientConnections()
		s.other.tokens.Store(0)
		s.callUntil("two checks", &s.other.requests, 2)
		if n := s.other.tokens.Load(); n > 0 {
			t.Errorf("the other cluster got the token %d times", n)
		}
	})
	forEach(t, "AWrongCertificateGetsNoRequest", drivers, func(t *testing.T, d *driver) {
		s := openStubSets(t, d, "127.0.0.2", nil)
		s.callUntil("two checks", &s.other.connections, 2)
		if n := s.other.requests.Load(); n > 0 {
			t.Errorf("it got %d requests", n)
		}
	})
	forEach(t, "TheSeedsDecideOnAToken", drivers, func(t *testing.T, d *driver) {
		s := openStubSets(t, d, "127.0.0.1", nil)
		s.callUntil("a direct call", &s.other.allocs, 1)
		s.other.refuses.Store(true)
		s.callUntil("a call at the seed", &s.seed.allocs, 1)
	})
	forEach(t, "AHangingSetHoldsUpNoOther", drivers, func(t *testing.T, d *driver) {
		s := openStubSets(t, d, "127.0.0.1", nil)
		s.callUntil("a direct call", &s.other.allocs, 1)
		s.other.hangs.Store(true)
		before := s.other.requests.Load()
		var stuck []fields
		patient := fields{"timeout_ms": 70_000}
		for i := range 32 { // These cannot share requests.
			stuck = append(stuck, s.request("advance", fields{"key": fmt.Sprint(2000 + i), "to": fmt.Sprint(i + 1)}).with(patient))
		}
		go d.send(stuck...)
		testenv.Eventually(t, patience, "the stuck requests", func() bool { return s.other.requests.Load() >= before+32 })
		s.want("alloc", fields{"key": "1"}, first(1))
	})
	forEach(t, "OldRoutesFromOneSetResetNoOther", drivers, func(t *testing.T, d *driver) {
		s := openStubSets(t, d, "127.0.0.1", nil)
		// The seed's Set keeps changing. It is cut off from the other Set after it has seen version 5.
		var fetches atomic.Int32
		s.seed.follow(func(w http.ResponseWriter, r *http.Request) bool {
			w.Header().Set("Seqsvr-Routes", fmt.Sprint("1 s1 ", fetches.Load()+1))
			if r.URL.Path != "/v1/routes" {
				return false
			}
			version := fetches.Add(1)
			own := fields{"name": "s1", "version": version, "nodes": []string{s.seed.Listener.Addr().String()}, "owners": []int{0}}
			other := fields{"name": "s2", "version": 5, "nodes": []string{s.other.Listener.Addr().String()}, "owners": []int{0}}
			if s.other.allocs.Load() > 0 {
				other = other.with(fields{"version": 4, "nodes": own["nodes"]})
			}
			json.NewEncoder(w).Encode(s.seed.table.with(fields{"sets": []fields{own, other}}))
			return true
		})
		s.other.follow(func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Del("Seqsvr-Routes") // Otherwise the client would soon repair its table.
			return false
		})
		s.callUntil("a direct call", &s.other.allocs, 1)
		enough := fetches.Load() + 2
		testenv.Eventually(t, patience, "two more fetches", func() bool {
			s.ok("alloc", fields{"key": "1"}, nil)
			return fetches.Load() >= enough
		})
		before := s.other.allocs.Load()
		if s.ok("alloc", fields{"key": "1000"}, nil); s.other.allocs.Load() == before {
			t.Error("the client has left the healthy Set's node")
		}
	})
	forEach(t, "AllIdleConnectionsDropped", drivers, testAllIdleConnectionsDropped)
	forEach(t, "OneNodeHasConnections", drivers, testOneNodeHasConnections)
	forEach(t, "IdleClientsSendNothing", drivers, func(t *testing.T, d *driver) {
		off := openStubSets(t, d, "127.0.0.1", fields{"discovery": false})
		hidden, on := openStubSets(t, d, "127.0.0.1", nil), openStubSets(t, d, "127.0.0.2", nil)
		hidden.seed.hidesRoutes.Store(true)
		for _, s := range []stubSets{off, hidden, on} {
			s.want("alloc", fields{"key": "1000"}, first(1))
		}
		time.Sleep(1500 * time.Millisecond)
		if off.seed.requests.Load() > 1 || hidden.seed.requests.Load() > 2 || on.seed.requests.Load() > 2 {
			t.Error("a client has asked for routes without a cause")
		}
		if n := on.other.connections.Load(); n > 1 {
			t.Errorf("an unusable address was checked %d times", n)
		}
	})
}
