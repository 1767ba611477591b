package cluster

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/relay"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

type answer string

const (
	admitted  answer = "admitted"
	rejected  answer = "rejected"
	retryable answer = "retryable"
	noAnswer  answer = "no answer"
)

func answerOf(err error) answer {
	switch code := status.CodeOf(err); {
	case err == nil:
		return admitted
	case code == seqpb.Code_CODE_UNAUTHORIZED:
		return rejected
	case code == seqpb.Code_CODE_NOT_READY:
		return retryable
	}
	return noAnswer
}

type probe func(ctx context.Context, at Endpoints, token string) answer

var oneUID = &seqpb.AllocRequest{Uids: []uint64{42}}

func allocOverFrames(ctx context.Context, c *frames.Client, q *seqpb.AllocRequest) (reply *seqpb.AllocReply, err error) {
	deadline, _ := ctx.Deadline()
	done := make(chan struct{})
	c.StartAlloc(deadline, q, func(r *seqpb.AllocReply, e error) { reply, err = r, e; close(done) })
	<-done
	return reply, err
}

func probeFrames(ctx context.Context, at Endpoints, token string) answer {
	c, err := frames.Dial(at.RPC, nil)
	if err != nil {
		return noAnswer
	}
	defer c.Close()
	c.LogIn(func() string { return token })
	_, err = allocOverFrames(ctx, c, oneUID)
	return answerOf(err)
}

func probeGRPC(ctx context.Context, at Endpoints, token string) answer {
	c, err := rpc.Dialer{}.Seq(at.RPC)
	if err != nil {
		return noAnswer
	}
	defer c.Close()
	_, err = c.Alloc(access.WithToken(ctx, token), oneUID)
	return answerOf(err)
}

func probeAdmin(ctx context.Context, at Endpoints, token string) answer {
	c, err := rpc.Dialer{}.Admin(at.RPC)
	if err != nil {
		return noAnswer
	}
	defer c.Close()
	_, err = c.UserList(access.WithToken(ctx, token), &seqpb.UserListRequest{})
	return answerOf(err)
}

func probeHTTP(path, body string) probe {
	return func(ctx context.Context, at Endpoints, token string) answer {
		q, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+at.HTTP+path, strings.NewReader(strings.ReplaceAll(body, "TOKEN", token)))
		if err != nil {
			return noAnswer
		}
		if q.Close = true; token != "" {
			q.Header.Set("Authorization", "Bearer "+token)
		}
		r, err := http.DefaultClient.Do(q)
		if err != nil {
			return noAnswer
		}
		defer r.Body.Close()
		return map[int]answer{http.StatusOK: admitted, http.StatusUnauthorized: rejected, http.StatusServiceUnavailable: retryable}[r.StatusCode]
	}
}

// redisReply sends inline commands and returns the first reply other than +OK, or "" if there is
// none.
func redisReply(ctx context.Context, addr, commands string) string {
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return ""
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	fmt.Fprint(c, commands)
	for lines := bufio.NewScanner(c); lines.Scan(); {
		if lines.Text() != "+OK" {
			return lines.Text()
		}
	}
	return ""
}

func probeRedis(ctx context.Context, at Endpoints, token string) answer {
	commands := "INCR 42\r\n"
	if token != "" {
		commands = "AUTH " + token + "\r\n" + commands
	}
	switch word, _, _ := strings.Cut(redisReply(ctx, at.Redis, commands), " "); {
	case word == "":
		return noAnswer
	case word[0] == ':':
		return admitted
	case word == "-TRYAGAIN":
		return retryable
	}
	return rejected
}

// probeRelay allocates through a tunnel to the node's own client port.
func probeRelay(ctx context.Context, at Endpoints, token string) answer {
	_, port, _ := net.SplitHostPort(at.RPC)
	d := &relay.Dialer{Mode: relay.Always, Servers: []string{"localhost:" + port}, Token: func() string { return token }}
	c, err := frames.DialVia(d, at.RPC, nil)
	if err != nil {
		return noAnswer
	}
	defer c.Close()
	c.LogIn(d.Token)
	_, err = allocOverFrames(ctx, c, oneUID)
	switch text := fmt.Sprint(err); { // An error from opening a tunnel has no status code, so match its text.
	case strings.Contains(text, "has not received the user list"):
		return retryable
	case strings.Contains(text, "needs a login"), strings.Contains(text, "match no user"):
		return rejected
	}
	return answerOf(err)
}

var (
	allocProbes = map[string]probe{
		"frames": probeFrames, "gRPC": probeGRPC, "HTTP": probeHTTP("/v1/alloc", `{"key":"42"}`), "Redis": probeRedis,
		"relay": probeRelay, "admin": probeAdmin, "HTTP admin": probeHTTP("/v1/admin/rebalance", `{}`),
	}
	storeProbes = map[string]probe{"admin": probeAdmin}
)

type logins struct{ revoked, valid string }

// expect checks each protocol's answer to a missing token, a revoked token and a valid token.
func (l logins) expect(t *testing.T, probes map[string]probe, at Endpoints, invalid, valid []answer) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for protocol, call := range probes {
		for name, token := range map[string]string{"no": "", "a revoked": l.revoked, "a valid": l.valid} {
			want := invalid
			if token == l.valid {
				want = valid
			}
			wg.Go(func() {
				if got := call(within(t, waitTimeout), at, token); !slices.Contains(want, got) {
					t.Errorf("%s with %s token: %q, want one of %q", protocol, name, got, want)
				}
			})
		}
	}
}

func TestEveryProtocolRejectsBadTokensEvenWithStaleOrMissingUserList(t *testing.T) {
	testenv.Long(t)
	o := Options{Allocs: 2}
	o.Redis, o.HTTP, o.Sections, o.LeaseTTL = "127.0.0.1:0", "127.0.0.1:0", 16, 30*time.Second
	var noStores bool
	nowhere := []string{closedPort(t)}
	o.Alloc = func(cfg *node.AllocConfig) {
		cfg.Neighbours = nil
		if noStores {
			cfg.Stores = nowhere
		}
	}
	c := start(t, o)
	alloc, store := c.allocs[1], c.stores[2]
	allocAt := Endpoints{RPC: alloc.rpcAddr, Redis: alloc.redisAddr, HTTP: alloc.httpAddr}
	cacheFile := filepath.Join(c.opts.Dir, alloc.id, "users")
	cachedWithoutUsers := mustRead(t, cacheFile)

	u := usersOf(t, c.Endpoints().RPC)
	u.token = u.add(&seqpb.User{Name: "boss", Role: "admin"})
	var l logins
	l.revoked = u.add(&seqpb.User{Name: "former", Role: "admin"})
	testenv.Eventually(t, waitTimeout, "the nodes have the token that will be revoked", func() bool {
		cached, _ := access.DecodeUsers(mustRead(t, cacheFile))
		var stored int
		_ = store.node.Inspect(func(_ uint64, st *state.State) { stored = len(st.Meta.Users.List) })
		return len(cached.List) == 2 && stored == 2
	})
	cachedBeforeRevocation := mustRead(t, cacheFile)
	must(t, stopAll(within(t, waitTimeout), "store", c.stores[2:]))
	testenv.Eventually(t, waitTimeout, "the other stores have a leader", func() bool { return probeAdmin(within(t, waitTimeout), c.Endpoints(), u.token) == admitted })
	u.remove("former")
	l.valid = u.add(&seqpb.User{Name: "new", Role: "admin"})

	routesFile, storeAddrs := filepath.Join(c.opts.Dir, alloc.id, "routes"), c.storeAddrs(alloc.set)
	restartAlloc := func(cache []byte, isolated bool) {
		alloc.kill()
		// An AllocSvr also finds its stores in its cached routes.
		routes, err := router.Load(routesFile)
		must(t, err)
		if routes.Sets[0].Stores = storeAddrs; isolated {
			routes.Sets[0].Stores = nowhere
		}
		must(t, router.Save(routesFile, routes))
		must(t, os.RemoveAll(cacheFile))
		if cache != nil {
			must(t, os.WriteFile(cacheFile, cache, 0o600))
		}
		noStores = isolated
		must(t, c.startAlloc(alloc, alloc.redisAddr, alloc.httpAddr))
	}
	startStores := func(members ...*member[*node.Store]) {
		for _, m := range members {
			must(t, c.restartStore(m))
		}
	}
	killStores := func() {
		for _, m := range c.stores {
			m.kill()
		}
	}
	storeReady := func() { must(t, store.node.WaitReady(within(t, 3*waitTimeout))) }
	allocReady := func() {
		testenv.Eventually(t, waitTimeout, "the AllocSvr serves", func() bool { return alloc.node.Ready() == nil })
	}
	closed, changing, open := [2][]answer{{retryable}, {retryable}},
		[2][]answer{{retryable, rejected, noAnswer}, {retryable, admitted, noAnswer}}, [2][]answer{{rejected}, {admitted}}

	for _, phase := range []struct {
		name    string
		ofStore bool
		enter   func()
		want    [2][]answer
	}{
		{"AllocSvr without a cache waits for the stores", false, func() { restartAlloc(nil, true) }, closed},
		{"AllocSvr with a cache from before the first user", false, func() { restartAlloc(cachedWithoutUsers, true) }, closed},
		{"AllocSvr with a cache from before the revocation", false, func() { restartAlloc(cachedBeforeRevocation, true) }, closed},
		{"AllocSvr resumes with a stale cache", false, func() { restartAlloc(cachedBeforeRevocation, false) }, changing},
		{"AllocSvr has resumed", false, allocReady, open},
		{"AllocSvr resumes without a cache", false, func() { restartAlloc(nil, false) }, changing},
		{"AllocSvr has resumed again", false, allocReady, open},
		{"stale store without a leader", true, func() { killStores(); startStores(store) }, closed},
		{"stale store catches up", true, func() { startStores(c.stores[:2]...) }, changing},
		{"stale store has caught up", true, storeReady, open},
		{"empty store without a leader", true, func() {
			killStores()
			must(t, os.RemoveAll(filepath.Join(c.opts.Dir, store.id)))
			startStores(store)
		}, closed},
		{"empty store rejoins", true, func() { startStores(c.stores[:2]...) }, changing},
		{"empty store has rejoined", true, storeReady, open},
	} {
		phase.enter()
		t.Run(phase.name, func(t *testing.T) {
			if phase.ofStore {
				l.expect(t, storeProbes, Endpoints{RPC: store.rpcAddr}, phase.want[0], phase.want[1])
			} else {
				l.expect(t, allocProbes, allocAt, phase.want[0], phase.want[1])
			}
		})
	}
}

func TestNewSetReceivesUserListBeforeServing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := Options{Allocs: 1}
	o.Stores = 1
	c := start(t, o)
	usersOf(t, c.Endpoints().RPC).add(&seqpb.User{Name: "boss", Role: "admin"})
	c.opts.Sets = 2
	must(t, c.startSet(setName(1)))
	guard := c.Alloc(1).Guard()
	for changed := guard.Changed(); guard.Ready() != nil; changed = guard.Changed() {
		select {
		case <-changed:
		case <-within(t, 3*waitTimeout).Done():
			t.Fatal("the new Set's AllocSvr has no session")
		}
	}
	if !guard.HasUsers() {
		t.Error("the new Set has confirmed that there are no users")
	}
}

var must = testenv.Must

func mustRead(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return append([]byte{}, b...)
}

// closedPort returns an address that closes every connection.
func closedPort(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { ln.Close() })
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			c.Close()
		}
	}()
	return ln.Addr().String()
}
