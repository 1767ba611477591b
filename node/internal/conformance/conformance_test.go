// Package conformance checks that every protocol gives the same results, error kinds and quota costs.
package conformance

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	ok           = seqpb.Code_CODE_OK
	busy         = seqpb.Code_CODE_BUSY
	exhausted    = seqpb.Code_CODE_EXHAUSTED
	invalid      = seqpb.Code_CODE_INVALID_ARGUMENT
	unauthorized = seqpb.Code_CODE_UNAUTHORIZED
)

// An operation describes the expected behavior of an API call, independently of the server's code.
type operation struct {
	name  string
	role  access.Role
	arg   uint64
	after func(before uint64) uint64
	// costPerKey is the quota cost of each key. 0 means that the whole request costs one unit.
	costPerKey uint64
}

func unchanged(v uint64) uint64 { return v }

var operations = []operation{
	{"alloc", access.Allocate, 5, func(v uint64) uint64 { return v + 5 }, 5},
	{"advance", access.Operate, 900, func(uint64) uint64 { return 900 }, 1},
	{"current", access.Read, 0, unchanged, 0},
	{"gaps", access.Read, 0, unchanged, 0},
	{"diff", access.Read, 0, unchanged, 0},
	{"watch", access.Read, 0, unchanged, 0},
}

type outcome struct {
	code   seqpb.Code
	values []uint64
	cost   uint64
}

func (f *fixture) expect(t *testing.T, p protocol, c call, want outcome) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	before := f.spent(c.user)
	values, err := p.do(ctx, f, c)
	if ctx.Err() != nil {
		t.Fatalf("%s %+v timed out: %v", p.name, c, err)
	}
	got := outcome{ok, values, f.spent(c.user) - before}
	if err != nil {
		got.code, got.values = status.CodeOf(err), nil
	}
	if got.code != want.code || got.cost != want.cost || !slices.Equal(got.values, want.values) {
		t.Errorf("%s %+v:\n got %+v (%v)\nwant %+v", p.name, c, got, err, want)
	}
}

func (f *fixture) seed(t *testing.T, space string, keys []string, first int64) (values []uint64) {
	t.Helper()
	var targets []client.Target
	for i, key := range keys {
		targets = append(targets, client.Target{Key: client.In(space, key), To: first + int64(i)})
		values = append(values, uint64(targets[i].To))
	}
	_, err := f.sdk.AdvanceMany(t.Context(), targets)
	must(t, err)
	return values
}

func (f *fixture) check(t *testing.T, p protocol, op operation, c call, values []uint64) {
	t.Helper()
	c.op, c.arg = op.name, op.arg
	want := outcome{code: unauthorized}
	inScope := cmp.Or(c.user.space, c.space) == c.space && strings.HasPrefix(c.keys[0], c.user.prefix)
	if c.user.role >= op.role && inScope {
		for i := range values {
			values[i] = op.after(values[i])
		}
		want = outcome{ok, values, max(1, op.costPerKey*uint64(len(c.keys)))}
	}
	if want.code != ok && op.name == "advance" && p.name == "redis" && c.user.role == access.Allocate && inScope {
		want.cost = uint64(len(c.keys)) // a denied Redis SET still counts against the quota
	}
	f.expect(t, p, c, want)
	for i, key := range c.keys {
		if got, err := f.sdk.Current(t.Context(), client.In(c.space, key)); err != nil || uint64(got) != values[i] {
			t.Errorf("after %s %+v: %s is at %d (%v), want %d", p.name, c, key, got, err, values[i])
		}
	}
}

func each(t *testing.T, test func(*testing.T, protocol, operation)) {
	for _, op := range operations {
		for _, p := range protocols {
			if p.offers(op.name) {
				t.Run(op.name+"/"+p.name, func(t *testing.T) { test(t, p, op) })
			}
		}
	}
}

func TestAllProtocolsBehaveAlike(t *testing.T) {
	testenv.Slow(t)
	f := start(t)
	for _, at := range places {
		t.Run(string(at)+"/one uid", func(t *testing.T) { f.testRoles(t, at, "uid", 1) })
		t.Run(string(at)+"/three names", func(t *testing.T) { f.testRoles(t, at, "conv", 3) })
		t.Run(string(at)+"/errors", func(t *testing.T) { f.testErrors(t, at) })
	}
	t.Run("mixed batch", f.testMixedBatch)
	t.Run("request IDs and gaps", f.testRequestIDsAndGaps)
	t.Run("frames never forward", f.testFramesNeverForward)
	t.Run("over the rate", f.testOverTheRate)
	t.Run("metrics", f.testMetrics)
	t.Run("cutover", f.testCutover)
}

func (f *fixture) testRoles(t *testing.T, at place, space string, n int) {
	each(t, func(t *testing.T, p protocol, op operation) {
		keys, owner := f.keys(t, space, at, n*len(users))
		values := f.seed(t, space, keys, 100)
		for i, u := range users {
			f.check(t, p, op, call{user: u, space: space, keys: keys[i*n:][:n], owner: owner}, values[i*n:][:n])
		}
	})
}

func (f *fixture) testErrors(t *testing.T, at place) {
	keys, owner := f.keys(t, "uid", at, 1)
	f.seed(t, "uid", keys, math.MaxInt64)
	each(t, func(t *testing.T, p protocol, op operation) {
		f.expect(t, p, call{admin, op.name, "uid", []string{"4294967296"}, op.arg, owner}, outcome{code: invalid})
		if p.name == "redis" {
			return // Redis keys may exceed the length limit tested below
		}
		f.expect(t, p, call{admin, op.name, "conv", []string{strings.Repeat("x", terms.NameBytesMax+1)}, op.arg, owner}, outcome{code: invalid})
	})
	for _, p := range protocols {
		f.expect(t, p, call{admin, "alloc", "uid", keys, allocsvr.DefaultMaxN + 1, owner}, outcome{code: invalid})
		f.expect(t, p, call{admin, "advance", "uid", keys, math.MaxInt64 + 1, owner}, outcome{code: invalid})
		f.expect(t, p, call{admin, "alloc", "uid", keys, 1, owner}, outcome{code: exhausted, cost: 1})
	}
}

func (f *fixture) testMixedBatch(t *testing.T) {
	each(t, func(t *testing.T, p protocol, op operation) {
		if p.name == "frames" {
			return // this protocol's clients never mix keys of different owners in a request
		}
		var keys []string
		for _, at := range slices.Repeat(places, 2) {
			one, _ := f.keys(t, "uid", at, 1)
			keys = append(keys, one...)
		}
		f.check(t, p, op, call{user: admin, space: "uid", keys: keys}, f.seed(t, "uid", keys, 100))
	})
}

// testRequestIDsAndGaps checks that a request retried over another protocol gets the same result.
func (f *fixture) testRequestIDsAndGaps(t *testing.T) {
	conn, err := rpc.Dialer{Token: admin.token}.Seq(f.Endpoints().RPC)
	must(t, err)
	defer conn.Close()
	id := uuid.UUID{15: 1}
	for _, at := range places {
		keys, _ := f.keys(t, "conv", at, 1)
		f.seed(t, "conv", keys, 100)
		for _, replayed := range []bool{false, true} {
			rep, err := f.fetch(t.Context(), admin, http.MethodPost, "/v1/alloc", fmt.Appendf(nil, `{"space":"conv","key":%q,"request_id":%q}`, keys[0], id))
			must(t, err)
			var a answers.Allocated
			must(t, errors.Join(json.NewDecoder(rep.Body).Decode(&a), rep.Body.Close()))
			if a.First != 101 || a.Replayed != replayed || a.Skipped == nil || a.Skipped.To != 100 || a.WindowSince == "" {
				t.Errorf("%s, http: %+v", at, a)
			}
		}
		rep, err := conn.Alloc(t.Context(), &seqpb.AllocRequest{Space: "conv", Names: keys, RequestIds: [][]byte{id[:]}})
		if err != nil || rep.First[0] != 101 || len(rep.Replayed) != 1 || len(rep.Discontinuities) != 1 || rep.WindowSinceMs == 0 {
			t.Errorf("%s, grpc: %+v, %v", at, rep, err)
		}
		r, err := f.sdk.Alloc(t.Context(), client.Name("conv", keys[0]), client.WithRequestID(id))
		if err != nil || r.First != 101 || !r.Replayed || r.Discontinuity == nil || r.WindowSince.IsZero() {
			t.Errorf("%s, frames: %+v, %v", at, r, err)
		}
	}
}

func (f *fixture) testFramesNeverForward(t *testing.T) {
	keys, _ := f.keys(t, "uid", otherSet, 1)
	for _, op := range operations {
		if !protocols[0].offers(op.name) {
			continue
		}
		f.expect(t, protocols[0], call{admin, op.name, "uid", keys, op.arg, f.Endpoints().RPC}, outcome{code: seqpb.Code_CODE_NOT_OWNER, cost: max(1, op.costPerKey)})
	}
}

func (f *fixture) testOverTheRate(t *testing.T) {
	slow := user{name: "slow", role: access.Operate}
	f.addUser(t, slow, 1)
	keys, owner := f.keys(t, "uid", local, 1)
	// One large call is allowed, but uses up the user's quota for the next minute.
	f.expect(t, protocols[0], call{slow, "alloc", "uid", keys, 1000, owner}, outcome{ok, []uint64{1000}, 1000})
	each(t, func(t *testing.T, p protocol, op operation) {
		f.expect(t, p, call{slow, op.name, "uid", keys, op.arg, owner}, outcome{code: busy})
	})
}

func (f *fixture) testMetrics(t *testing.T) {
	each(t, func(t *testing.T, p protocol, op operation) {
		keys, owner := f.keys(t, "uid", local, 1)
		value := op.after(f.seed(t, "uid", keys, 100)[0])
		before := f.metrics(t)
		f.expect(t, p, call{admin, op.name, "uid", keys, op.arg, owner}, outcome{ok, []uint64{value}, max(1, op.costPerKey)})
		f.expect(t, p, call{user{}, op.name, "uid", keys, op.arg, owner}, outcome{code: unauthorized})
		f.expect(t, p, call{admin, op.name, "uid", []string{"4294967296"}, op.arg, owner}, outcome{code: invalid})
		after := f.metrics(t)
		labels := fmt.Sprintf("operation=%q,protocol=%q}", op.name, p.name)
		for _, code := range []string{"ok", "unauthorized", "invalid_argument"} {
			if name := fmt.Sprintf("seqsvr_requests_total{code=%q,%s", code, labels); after[name] != before[name]+1 {
				t.Errorf("%s went from %v to %v, want one more", name, before[name], after[name])
			}
		}
		if name := "seqsvr_request_duration_seconds_count{" + labels; after[name] < before[name]+2 {
			t.Errorf("%s went from %v to %v, want at least two more", name, before[name], after[name])
		}
	})
	connections := func(protocol string) float64 {
		return f.metrics(t)[fmt.Sprintf("seqsvr_connections{protocol=%q}", protocol)]
	}
	if connections("frames") == 0 || connections("http") == 0 {
		t.Error("the connections of the SDK and of the scraper are not counted")
	}
	testenv.Eventually(t, waitTimeout, "closed connections to leave the gauge", func() bool { return connections("redis")+connections("grpc") == 0 })
	raw, err := net.Dial("tcp", f.Endpoints().Redis)
	must(t, err)
	defer raw.Close()
	conn, err := rpc.Dialer{Token: admin.token}.Seq(f.Endpoints().RPC)
	must(t, err)
	defer conn.Close()
	_, err = conn.GetRoutes(t.Context(), &seqpb.RoutesRequest{})
	must(t, err)
	testenv.Eventually(t, waitTimeout, "new connections to be counted", func() bool { return connections("redis") == 1 && connections("grpc") == 1 })
}

// testCutover checks that protocols other than Redis reject keys that are being migrated from a
// Redis server. Package cluster tests the Redis protocol against a real server.
func (f *fixture) testCutover(t *testing.T) {
	old, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer old.Close()
	for i := range nodes {
		a := f.Alloc(i)
		list, err := a.Guard().Users().Begin(access.Cutover{ID: "1", Addr: old.Addr().String(), Pattern: "*", Names: "conv"}, "")
		must(t, err)
		a.Guard().Learn(list)
	}
	for _, at := range places {
		keys, owner := f.keys(t, "uid", at, 1)
		each(t, func(t *testing.T, p protocol, op operation) {
			want := outcome{code: invalid, cost: max(1, op.costPerKey)}
			if op.name == "advance" {
				want = outcome{ok, []uint64{op.arg}, 1}
			}
			if p.name != "redis" {
				f.expect(t, p, call{admin, op.name, "uid", keys, op.arg, owner}, want)
			}
		})
	}
}
