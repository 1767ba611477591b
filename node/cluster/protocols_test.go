package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// The client connects to one node only, which must forward requests for the other node's keys.
func TestRedisServesEveryKeyAtAnyNode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Redis: "127.0.0.1:0", HTTP: "127.0.0.1:0"})
	ctx := within(t, 30*time.Second)
	r := goredis.NewClient(&goredis.Options{Addr: c.Endpoints().Redis, MaxRetries: -1, Protocol: 2})
	defer r.Close()
	cl := dial(t, c)
	owners := map[string]bool{}
	for i := range 40 {
		uid := uint64(i*25) << 8 // spreads the keys over both nodes
		route, err := cl.Route(ctx, client.UID(uid))
		must(t, err)
		owners[route.Owner] = true
		if v, err := r.IncrBy(ctx, fmt.Sprint(uid), 3).Result(); v != 3 || err != nil {
			t.Fatalf("INCRBY %d: %d %v", uid, v, err)
		}
		if v, err := r.Get(ctx, fmt.Sprint(uid)).Result(); v != "3" || err != nil {
			t.Fatalf("GET %d: %q %v", uid, v, err)
		}
		if a := alloc(t, cl, uid); a.First != 4 {
			t.Fatalf("over gRPC %d: %+v", uid, a)
		}
	}
	if len(owners) != 2 {
		t.Fatalf("the test has keys of %v only", owners)
	}
	names := goredis.NewClient(&goredis.Options{Addr: c.Endpoints().Redis, MaxRetries: -1, Protocol: 2})
	defer names.Close()
	for i := range 20 {
		if v, err := names.Incr(ctx, fmt.Sprintf("si_%d", i)).Result(); v != 1 || err != nil {
			t.Fatalf("%d %v", v, err)
		}
	}
}

func TestGRPCServesEveryKeyAtAnyNode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Allocs: 3})
	cl := dial(t, c)
	ctx := within(t, 30*time.Second)
	conn, err := rpc.Dialer{}.Seq(c.Endpoints().RPC)
	must(t, err)
	defer conn.Close()
	const keys = 100
	q := &seqpb.AllocRequest{}
	for i := range uint64(keys) {
		uid := i * 7 << 8 // spreads the keys over all nodes
		q.Uids, q.Counts = append(q.Uids, uid), append(q.Counts, uint32(i+1))
		q.RequestIds = append(q.RequestIds, []byte{byte(i), 15: 1})
	}
	testenv.Eventually(t, waitTimeout, "each node has some of the keys", func() bool {
		owners := map[string]bool{}
		for _, uid := range q.Uids {
			route, err := cl.Route(ctx, client.UID(uid))
			owners[route.Owner] = err == nil
		}
		return len(owners) == 3
	})
	for again := range 2 {
		rep, err := conn.Alloc(ctx, q)
		if err != nil || len(rep.Failures) > 0 || len(rep.Replayed) != again*keys || rep.WindowSinceMs == 0 {
			t.Fatalf("%+v, %v", rep, err)
		}
		for i, first := range rep.First {
			if first != 1 {
				t.Errorf("uid %d got %d", q.Uids[i], first)
			}
		}
	}
	to := make([]uint64, keys)
	for i := range to {
		to[i] = 50
	}
	raised, err := conn.Advance(ctx, &seqpb.AdvanceRequest{Uids: q.Uids, To: to})
	if err != nil || len(raised.Failures) > 0 || len(raised.Raised) != 49 {
		t.Errorf("%+v, %v", raised, err)
	}
	marks := make([]client.Mark, keys)
	for i, uid := range q.Uids {
		marks[i].Key = client.UID(uid)
	}
	var behind []client.Difference
	unsure := func(d client.Difference) bool { return d.InHoles < 0 } // the gap lookup may time out on a busy machine
	for behind == nil || slices.ContainsFunc(behind, unsure) && ctx.Err() == nil {
		if behind, err = cl.Diff(ctx, marks); err != nil {
			t.Fatal(err)
		}
	}
	for i, d := range behind {
		if skipped := max(0, 50-int64(i+1)); d.InHoles != skipped || d.Missing != skipped+int64(i+1) {
			t.Errorf("%+v, want %d of the missing in gaps", d, skipped)
		}
	}
	read, err := conn.Current(ctx, &seqpb.CurrentRequest{Uids: q.Uids})
	if err != nil || len(read.Failures) > 0 {
		t.Fatalf("%+v, %v", read, err)
	}
	for i, now := range read.Current {
		if want := max(50, uint64(i)+1); now != want || raised.Current[i] != want || raised.Before[i] != uint64(i)+1 {
			t.Errorf("uid %d is at %d, want %d; it was raised from %d to %d", q.Uids[i], now, want, raised.Before[i], raised.Current[i])
		}
	}
	// The node has no fallback for this call, so its own keys' gaps must have come with their values.
	testenv.Eventually(t, 20*time.Second, "the gaps to come with the values", func() bool {
		rep, err := conn.Current(ctx, &seqpb.CurrentRequest{Uids: q.Uids, Last: make([]uint64, len(q.Uids))})
		return err == nil && slices.EqualFunc(rep.InHoles, behind, func(n int64, d client.Difference) bool { return n == d.InHoles })
	})
	watchAll(t, conn, q.Uids, read.Current)
}

// watchAll checks that a watch delivers the current value of each key, and then an update of the
// last key.
func watchAll(t *testing.T, conn *rpc.SeqConn, uids, want []uint64) {
	t.Helper()
	ctx, cancel := context.WithCancel(within(t, 20*time.Second))
	defer cancel()
	w, err := conn.WatchKeys(ctx, &seqpb.WatchKeysRequest{Uids: uids})
	must(t, err)
	got := make([]uint64, len(uids))
	hear := func(until func() bool) {
		for !until() {
			m, err := w.Recv()
			if err != nil || len(m.Failures) > 0 {
				t.Fatalf("%+v, %v", m, err)
			}
			for i, at := range m.Index {
				got[at] = m.Current[i]
			}
		}
	}
	hear(func() bool { return slices.Equal(got, want) })
	last := len(uids) - 1
	if _, err := conn.Alloc(ctx, &seqpb.AllocRequest{Uids: uids[last:]}); err != nil {
		t.Fatal(err)
	}
	hear(func() bool { return got[last] == want[last]+1 })
}

// Clients in any language must be able to handle an error by its standard gRPC status code.
func TestGRPCSingleKeyFailureReturnsStatusCode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Allocs: 1})
	ctx := within(t, 30*time.Second)
	conn, err := rpc.Dialer{}.Seq(c.Endpoints().RPC)
	must(t, err)
	defer conn.Close()
	if _, err := conn.Advance(ctx, &seqpb.AdvanceRequest{Uids: []uint64{7}, To: []uint64{math.MaxInt64}}); err != nil {
		t.Fatal(err)
	}
	var refused *rpc.Error
	if rep, err := conn.Alloc(ctx, &seqpb.AllocRequest{Uids: []uint64{7}}); !errors.As(err, &refused) || !refused.Answered || refused.Code != seqpb.Code_CODE_EXHAUSTED {
		t.Errorf("%+v, %v", rep, err)
	}
	rep, err := conn.Alloc(ctx, &seqpb.AllocRequest{Uids: []uint64{7, 8}})
	if err != nil || len(rep.Failures) != 1 || rep.Failures[0].Index != 0 || rep.First[1] != 1 {
		t.Errorf("beside a good key: %+v, %v", rep, err)
	}
}

func TestAdminHTTP(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{HTTP: "127.0.0.1:0"})
	alloc(t, dial(t, c), 1)
	hc := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for path, want := range map[string]string{
		"/healthz": "ok", "/readyz": "ok", "/version": `"go":`, "/metrics": "seqsvr_alloc_sections_serving",
	} {
		r, err := hc.Get("http://" + c.Endpoints().HTTP + path)
		must(t, err)
		b, err := io.ReadAll(r.Body)
		r.Body.Close()
		if err != nil || r.StatusCode != http.StatusOK || !strings.Contains(string(b), want) {
			t.Errorf("%s: %d %v", path, r.StatusCode, err)
		}
	}
}

// An AllocSvr forwards admin calls to the current leader, also after a leader change.
func TestAdminCallsAreForwardedToNewLeader(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Allocs: 2})
	conn, err := rpc.Dialer{}.Admin(c.Endpoints().RPC)
	must(t, err)
	defer conn.Close()
	leaderOf := func() string {
		t.Helper()
		rep, err := conn.Status(within(t, 10*time.Second), &seqpb.StatusRequest{})
		must(t, err)
		for _, s := range rep.Sets[0].Stores {
			if s.Role == "leader" {
				return s.Id
			}
		}
		return ""
	}
	first := leaderOf()
	for _, m := range c.stores {
		if m.id == first {
			m.running = false
			m.node.Kill()
		}
	}
	drainOnce(t, conn, "a2")
	if second := leaderOf(); second == first || second == "" {
		t.Errorf("leader %q after %q was killed", second, first)
	}
}

// Allocations stay consecutive while nodes are drained one after the other.
func TestDrainUnderLoadFailsNoCalls(t *testing.T) {
	testenv.Slow(t)
	c := start(t, Options{Allocs: 3})
	cl := dial(t, c)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	counts := make([]int64, 8)
	for n := range counts {
		wg.Go(func() {
			for ctx.Err() == nil {
				r, err := cl.Alloc(context.Background(), client.UID(uint64(n)<<8))
				if err != nil || r.First != counts[n]+1 || r.Discontinuity != nil {
					t.Errorf("key %d: %+v after %d: %v", n, r, counts[n], err)
					return
				}
				counts[n] = r.First
			}
		})
	}
	conn, err := rpc.Dialer{}.Admin(c.Endpoints().RPC)
	must(t, err)
	defer conn.Close()
	for _, node := range []string{"a1", "a2"} {
		if lost := drainOnce(t, conn, node); lost != 0 {
			t.Errorf("%s: lost %d", node, lost)
		}
	}
	cancel()
	wg.Wait()
	t.Log(counts)
}

func TestRequestIDsAreRememberedAcrossDrainsUnderLoad(t *testing.T) {
	testenv.Slow(t)
	c := start(t, Options{Allocs: 3})
	cl := dial(t, c)
	type request struct {
		uid   uint64
		id    [16]byte
		first int64
		at    time.Time
	}
	var (
		mu    sync.Mutex
		asked []request
		wg    sync.WaitGroup
	)
	ctx, cancel := context.WithCancel(context.Background())
	for n := range uint64(8) {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil && i < 20_000; i++ {
				q := request{uid: n << 8, id: [16]byte{byte(n), byte(i >> 8), byte(i), 15: 1}, at: time.Now()}
				r, err := cl.Alloc(context.Background(), client.UID(q.uid), client.WithRequestID(q.id))
				if err != nil {
					t.Error(err)
					return
				}
				q.first = r.First
				mu.Lock()
				asked = append(asked, q)
				mu.Unlock()
			}
		})
	}
	conn, err := rpc.Dialer{}.Admin(c.Endpoints().RPC)
	must(t, err)
	defer conn.Close()
	for i, node := range []string{"a1", "a2", "a3"} {
		for mu.Lock(); len(asked) < 200*(i+1); mu.Lock() {
			mu.Unlock()
			time.Sleep(10 * time.Millisecond)
		}
		mu.Unlock()
		drainOnce(t, conn, node)
	}
	cancel()
	wg.Wait()
	var sent, unsent uint64
	for n := range 3 {
		st := c.Alloc(n).Stats()
		sent, unsent = sent+st.WindowsSent, unsent+st.WindowsUnsent
	}
	if sent+unsent == 0 {
		t.Error("no window was to be sent")
	}
	forgot := 0
	for _, q := range asked {
		r, err := cl.Alloc(context.Background(), client.UID(q.uid), client.WithRequestID(q.id))
		switch {
		case err != nil:
			t.Fatal(err)
		case r.Replayed && r.First == q.first:
		case !r.Replayed && r.WindowSince.After(q.at):
			forgot++
		default:
			t.Fatalf("%+v was answered again with %+v", q, r)
		}
	}
	if forgot > 0 && unsent == 0 { // on a busy machine, request IDs may not reach the new owner in time
		t.Errorf("%d of %d requests are forgotten", forgot, len(asked))
	}
	t.Logf("%d requests, %d windows sent, %d not", len(asked), sent, unsent)
}

// drainOnce drains and then undrains a node, retrying if the leader changes. It returns the number
// of sections that were reassigned without a clean handover.
func drainOnce(t *testing.T, conn *rpc.AdminConn, node string) (lost uint64) {
	t.Helper()
	ctx := within(t, time.Minute)
	for done := false; !done; {
		var last *seqpb.DrainProgress
		w, err := conn.Drain(ctx, &seqpb.DrainRequest{Node: node})
		for err == nil {
			var p *seqpb.DrainProgress
			if p, err = w.Recv(); err == nil {
				last = p
			}
		}
		if w != nil {
			w.Close()
		}
		lost += last.GetLost()
		done = last.GetDone() && last.GetRefusal() == nil
		pauseBeforeRetry(t, ctx, done, "drain of "+node, last.GetRefusal(), err)
	}
	for done := false; !done; {
		rep, err := conn.Undrain(ctx, &seqpb.DrainRequest{Node: node})
		done = err == nil && rep.GetRefusal() == nil
		pauseBeforeRetry(t, ctx, done, "undrain of "+node, rep.GetRefusal(), err)
	}
	return lost
}

func pauseBeforeRetry(t *testing.T, ctx context.Context, done bool, what string, r *seqpb.Refusal, err error) {
	t.Helper()
	switch {
	case done:
	case ctx.Err() != nil:
		t.Fatalf("%s: %v, %v", what, r, err)
	default:
		t.Logf("%s, again: %v, %v", what, r, err)
		time.Sleep(100 * time.Millisecond)
	}
}
