package cluster

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const callTimeout = 20 * time.Second

type login struct {
	role  access.Role
	token string
}

func (l login) String() string {
	if l.role == access.Open {
		return "no login"
	}
	return l.role.String()
}

func (l login) allowed(r access.Rule) bool { return r.Role == access.Node || l.role >= r.Role }

// This test tries every RPC, Redis command and HTTP route with every role and without a login,
// against real processes.
func TestEveryProtocolEnforcesAccessRules(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startProcesses(t, ProcessOptions{Stores: 1, Allocs: 1, Redis: true,
		Settings: func(string) map[string]string { return map[string]string{"pprof": "true"} }})
	u := usersOf(t, p.Allocs[0].RPCAddr)
	u.token = u.add(&seqpb.User{Name: "admin", Role: "admin"})
	logins := []login{{access.Open, ""}, {access.Admin, u.token}}
	for r := access.Read; r < access.Admin; r++ {
		logins = append(logins, login{r, u.add(&seqpb.User{Name: r.String(), Role: r.String()})})
	}
	for _, node := range []*Process{p.Stores[0], p.Allocs[0]} {
		logins[len(logins)-1].awaitKnown(t, node.RPCAddr)
	}
	for _, l := range logins {
		t.Run(l.String(), func(t *testing.T) {
			t.Parallel()
			t.Run("gRPC", func(t *testing.T) { l.tryCalls(t, p) })
			t.Run("frames", func(t *testing.T) { l.tryFrames(t, p.Allocs[0].RPCAddr) })
			t.Run("Redis", func(t *testing.T) { l.tryCommands(t, p.Allocs[0].RedisAddr) })
			t.Run("HTTP", func(t *testing.T) { l.tryRoutes(t, p.Allocs[0].HTTPAddr) })
		})
	}
}

// awaitKnown waits until a node accepts the login. The node then knows all earlier users too.
func (l login) awaitKnown(t *testing.T, addr string) {
	t.Helper()
	conn, err := rpc.Dialer{}.Seq(addr)
	must(t, err)
	defer conn.Close()
	testenv.Eventually(t, waitTimeout, "the node knows its users", func() bool {
		// A node that knows no user yet accepts every call.
		if _, err := conn.GetRoutes(within(t, callTimeout), &seqpb.RoutesRequest{}); status.CodeOf(err) != seqpb.Code_CODE_UNAUTHORIZED {
			return false
		}
		_, err := conn.GetRoutes(access.WithToken(within(t, callTimeout), l.token), &seqpb.RoutesRequest{})
		return err == nil
	})
}

// tryCalls sends an empty request for every RPC to each node that serves it.
func (l login) tryCalls(t *testing.T, p *Processes) {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &protocols}
	defer transport.CloseIdleConnections()
	store, alloc := p.Stores[0].RPCAddr, p.Allocs[0].RPCAddr
	admin := adminOf(t, alloc)
	at := map[string][]string{"Store": {store}, "Sets": {store}, "Peer": {admin}, "Ids": {alloc}, "Seq": {alloc}, "Sync": {alloc}, "Admin": {store, admin, alloc}, "SetAdmin": {store, admin, alloc},
		"Control": {store, admin, alloc}, "Health": {store, alloc, admin}, "ServerReflection": {store, alloc, admin}}
	for _, name := range access.Names(access.RPC) {
		service, _, _ := strings.Cut(name, "/")
		rule := access.RuleOf(access.RPC, name)
		if len(at[service]) == 0 {
			t.Errorf("no node is said to serve %s", name)
		}
		for _, addr := range at[service] {
			ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
			refused, err := call(ctx, transport, addr, name, l.token)
			cancel()
			if err != nil || refused == l.allowed(rule) {
				t.Errorf("%s at %s: refused: %v, %v; the rule is %v", name, addr, refused, err, rule.Role)
			}
		}
	}
}

// adminOf asks a node's client port for the address of its admin port, as seqctl does.
func adminOf(t *testing.T, addr string) string {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	must(t, err)
	defer c.Close()
	fmt.Fprint(c, "SEQADMIN")
	answer := make([]byte, 1, 256)
	if _, err = io.ReadFull(c, answer); err == nil {
		answer = answer[1 : 1+answer[0]]
		_, err = io.ReadFull(c, answer)
	}
	host, port, err2 := net.SplitHostPort(string(answer))
	if err != nil || err2 != nil {
		t.Fatalf("%s says that its administration is at %q: %v", addr, answer, err)
	}
	if host == "" {
		host, _, _ = net.SplitHostPort(addr)
	}
	return net.JoinHostPort(host, port)
}

var packages = map[string]string{"Health": "grpc.health.v1.", "ServerReflection": "grpc.reflection.v1."}

// call sends one RPC and reports whether the server rejected the caller as unauthorized.
func call(ctx context.Context, transport http.RoundTripper, addr, name, token string) (refused bool, err error) {
	body := []byte{0, 0, 0, 0, 0}
	binary.BigEndian.PutUint32(body[1:], uint32(len(body)-5))
	service, _, _ := strings.Cut(name, "/")
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/"+cmp.Or(packages[service], "seqsvr.v1.")+name, bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	r.Header.Set("Content-Type", "application/grpc")
	r.Header.Set("TE", "trailers")
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	rep, err := transport.RoundTrip(r)
	if err != nil {
		return false, err
	}
	defer rep.Body.Close()
	if rep.Header.Get("Grpc-Status") == "" {
		// gRPC may send the status in HTTP trailers, which are available only after reading the
		// body.
		if _, err := rep.Body.Read(make([]byte, 1)); err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}
	}
	code := rep.Header.Get("Grpc-Status") + rep.Trailer.Get("Grpc-Status")
	return code == "16", nil
}

func (l login) tryFrames(t *testing.T, addr string) {
	c, err := frames.Dial(addr, nil)
	must(t, err)
	defer c.Close()
	c.LogIn(func() string { return l.token })
	for name, call := range map[string]func(context.Context) error{
		"Alloc": func(ctx context.Context) error {
			done := make(chan error, 1)
			c.StartAlloc(time.Now().Add(callTimeout), &seqpb.AllocRequest{Space: "uid", Uids: []uint64{1}}, func(_ *seqpb.AllocReply, err error) { done <- err })
			return <-done
		},
		"Current": func(ctx context.Context) error {
			done := make(chan error, 1)
			c.StartCurrent(time.Now().Add(callTimeout), &seqpb.CurrentRequest{Space: "uid", Uids: []uint64{1}}, func(_ *seqpb.CurrentReply, err error) { done <- err })
			return <-done
		},
		"Gaps":      func(ctx context.Context) error { _, err := c.Gaps(ctx, &seqpb.GapsRequest{Space: "uid"}); return err },
		"GetRoutes": func(ctx context.Context) error { _, err := c.GetRoutes(ctx, &seqpb.RoutesRequest{}); return err },
		"Advance":   func(ctx context.Context) error { _, err := c.Advance(ctx, &seqpb.AdvanceRequest{}); return err },
		"WatchRoutes": func(ctx context.Context) error {
			_, err := c.WatchRoutes(ctx, &seqpb.RoutesRequest{}).Recv()
			return err
		},
		"WatchKeys": func(ctx context.Context) error {
			_, err := c.WatchKeys(ctx, &seqpb.WatchKeysRequest{Space: "uid", Uids: []uint64{1}}).Recv()
			return err
		},
	} {
		rule := access.RuleOf(access.RPC, "Seq/"+name)
		ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
		err := call(ctx)
		cancel()
		if refused := err != nil && status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED; refused == l.allowed(rule) || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: %v; the rule is %v", name, err, rule.Role)
		}
	}
}

// tryCommands sends every Redis command on its own connection, with as many arguments as the
// command needs.
func (l login) tryCommands(t *testing.T, addr string) {
	l.command(t, addr, "INCR", 1)
	l.command(t, addr, "HINCRBY", 3)
	for _, name := range access.Names(access.Redis) {
		if name == "HELLO" && l.role == access.Open {
			continue
		}
		rule := access.RuleOf(access.Redis, name)
		if access.OperationOf(access.Redis, name) == "advance" && !strings.HasSuffix(name, "NX") {
			rule = access.AdvanceRule
		}
		var reply string
		for args := range 4 {
			reply = l.command(t, addr, name, args)
			if !strings.Contains(reply, "wrong number of arguments") {
				break
			}
		}
		if refused := strings.HasPrefix(reply, "-NOAUTH") || strings.HasPrefix(reply, "-NOPERM"); refused == l.allowed(rule) {
			t.Errorf("%s: %q; the rule is %v", name, reply, rule.Role)
		}
	}
}

func (l login) command(t *testing.T, addr, name string, args int) string {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	must(t, err)
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(callTimeout))
	r := bufio.NewReader(c)
	if l.token != "" {
		fmt.Fprintf(c, "AUTH %s\r\n", l.token)
		if reply, err := r.ReadString('\n'); err != nil || reply != "+OK\r\n" {
			t.Fatalf("AUTH: %q, %v", reply, err)
		}
	}
	fmt.Fprintf(c, "%s%s\r\n", name, strings.Repeat(" 1", args))
	reply, err := r.ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		t.Errorf("%s: %v", name, err)
	}
	return reply
}

func (l login) tryRoutes(t *testing.T, addr string) {
	hc := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for _, pattern := range access.Names(access.HTTP) {
		rule := access.RuleOf(access.HTTP, pattern)
		method, path, both := strings.Cut(pattern, " ")
		if !both {
			method, path = http.MethodGet, pattern
		}
		path = strings.NewReplacer("{$}", "", "{kind}", "uuid4", "{id}", "x").Replace(path)
		if strings.HasPrefix(path, "/debug/") {
			path += "?seconds=1"
		}
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		r, err := http.NewRequestWithContext(ctx, method, "http://"+addr+path, strings.NewReader("{}"))
		must(t, err)
		if l.token != "" {
			r.Header.Set("Authorization", "Bearer "+l.token)
		}
		rep, err := hc.Do(r)
		cancel()
		if err != nil {
			t.Errorf("%s: %v", pattern, err)
			continue
		}
		rep.Body.Close()
		refused := rep.StatusCode == http.StatusUnauthorized || rep.StatusCode == http.StatusForbidden
		if refused == l.allowed(rule) && path != "/v1/login" {
			t.Errorf("%s: %s; the rule is %v", pattern, strconv.Itoa(rep.StatusCode), rule.Role)
		}
	}
}
