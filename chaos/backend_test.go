package chaos

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// backend is a test cluster behind proxies that can drop replies.
type backend struct {
	*fleet
	proxies map[string]*lossyProxy
	next    uint64
}

// Covers the bulk operations that a chat back end needs (fan-out, bulk reads and watches) over each
// protocol.
func TestBulkAllocationsReadsAndWatchesWorkOverEachProtocol(t *testing.T) {
	testenv.Long(t)
	w := startProxies(t, "a1", "a2")
	f := startParallel(t, cluster.ProcessOptions{LeaseTTL: productionLease, Stores: 3, Allocs: 2, Redis: true, Settings: func(node string) map[string]string {
		if w[node] == nil {
			return nil
		}
		return map[string]string{"rpc_advertise": w[node].Addr()}
	}})
	for _, a := range f.p.Allocs {
		w[a.ID].connect(a.RPCAddr)
	}
	b := &backend{fleet: f, proxies: w}
	_, err := f.client.AllocMany(t.Context(), fanOut(b.uids(1000)))
	must(t, err)
	t.Run("a fan-out outlives lost answers", b.fanOutOverLostAnswers)
	t.Run("a slow watcher is told and holds nobody up", b.watchSlowly)
	t.Run("a fan-out is answered key by key while an owner is down", b.withStableOwners(b.fanOutWithOwnerDown))
	t.Run("10 000 keys are read in a call, warm and cold", b.readMany)
	t.Run("a watch follows its keys", b.watchAcrossFailures)
}

const (
	group             = 10_000
	maxDropAttempts   = 20
	maxStableAttempts = 4
)

// uidStride is the distance between test uids. Adjacent uids share a section, so the stride spreads
// the keys over all sections.
const uidStride = 101

func (b *backend) uids(n int) []uint64 {
	all := make([]uint64, n)
	for i := range all {
		all[i] = b.next
		b.next += uidStride
	}
	return all
}

// uidsOf returns n unused uids that the given AllocSvr owns.
func (b *backend) uidsOf(t *testing.T, owner string, n int) []uint64 {
	t.Helper()
	var all []uint64
	for ; len(all) < n; b.next += uidStride {
		r, err := b.client.Route(t.Context(), client.UID(b.next))
		must(t, err)
		if r.Owner == owner {
			all = append(all, b.next)
		}
	}
	return all
}

// withStableOwners retries a subtest until it returns true, meaning that no key changed owner while
// it ran. Owners can change unexpectedly when the test machine stalls for longer than a lease.
func (b *backend) withStableOwners(f func(t *testing.T) bool) func(t *testing.T) {
	return func(t *testing.T) {
		for range maxStableAttempts {
			b.until(t, "each node has its share", func(set *seqpb.SetStatus) bool {
				return set.Moving == 0 && share(set, "a1") >= set.Sections/3 && share(set, "a2") >= set.Sections/3
			})
			if f(t) || t.Failed() {
				return
			}
		}
		t.Errorf("keys did not stay where they were, in none of %d tries", maxStableAttempts)
	}
}

func (b *backend) conn(t *testing.T, addr string) *rpc.SeqConn {
	t.Helper()
	conn, err := rpc.Dialer{}.Seq(addr)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// moveAll moves every key to the other AllocSvr and back, which removes all keys from memory.
func (b *backend) moveAll(t *testing.T) {
	t.Helper()
	for _, node := range b.Allocs() {
		must(t, b.Drain(t.Context(), node))
		must(t, b.Undrain(t.Context(), node))
	}
}

// readMany reads keys with names of the maximum length. A quarter of the keys are in memory, a
// quarter are only in the stores, and half were never used.
func (b *backend) readMany(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	names, want := make([]string, group), make([]int64, group)
	var reqs []client.Request
	for i := range names {
		name := fmt.Sprintf("read_%d_", i)
		names[i] = name + strings.Repeat("x", 128-len(name))
		if i%2 == 0 {
			want[i] = int64(1 + i%7)
			reqs = append(reqs, client.Request{Key: client.Name("conv", names[i]), N: want[i]})
		}
	}
	_, err := b.client.AllocMany(ctx, reqs)
	must(t, err)
	b.moveAll(t)
	reqs = reqs[:0]
	for i := 0; i < group; i += 4 {
		want[i]++
		reqs = append(reqs, client.Request{Key: client.Name("conv", names[i]), N: 1})
	}
	_, err = b.client.AllocMany(ctx, reqs)
	must(t, err)

	compare := func(t *testing.T, began time.Time, got func(i int) int64) {
		t.Helper()
		t.Logf("%d keys in %v", group, time.Since(began).Round(time.Millisecond))
		for i := range want {
			if got(i) != want[i] {
				t.Fatalf("key %d is at %d, want %d", i, got(i), want[i])
			}
		}
	}
	t.Run("sdk", func(t *testing.T) {
		marks := make([]client.Mark, group)
		for i := range marks {
			marks[i] = client.Mark{Key: client.Name("conv", names[i]), Last: want[i] / 2}
		}
		began := time.Now()
		got, err := b.client.Diff(ctx, marks)
		must(t, err)
		compare(t, began, func(i int) int64 { return got[i].Missing + want[i]/2 })
	})
	t.Run("grpc", func(t *testing.T) {
		began := time.Now()
		rep, err := b.conn(t, b.proxies["a1"].Addr()).Current(ctx, &seqpb.CurrentRequest{Space: "conv", Names: names})
		must(t, err)
		if len(rep.Failures) > 0 {
			t.Errorf("%d keys were not answered: %v", len(rep.Failures), rep.Failures[0])
		}
		compare(t, began, func(i int) int64 { return int64(rep.Current[i]) })
	})
	t.Run("redis", func(t *testing.T) {
		redis := goredis.NewClient(&goredis.Options{Addr: b.p.Allocs[0].RedisAddr, Protocol: 2, ReadTimeout: time.Minute})
		defer func() { _ = redis.Close() }()
		began := time.Now()
		got, err := redis.MGet(ctx, names...).Result()
		must(t, err)
		compare(t, began, func(i int) int64 {
			if got[i] == nil {
				return 0
			}
			n, err := strconv.ParseInt(got[i].(string), 10, 64)
			must(t, err)
			return n
		})
	})
}

// fanOut builds the requests for one group message. The message's UUID is the request ID of every
// member's allocation.
func fanOut(uids []uint64) []client.Request {
	id := newID()
	reqs := make([]client.Request, len(uids))
	for i, uid := range uids {
		reqs[i] = client.Request{Key: client.UID(uid), N: int64(1 + i%3), RequestID: id}
	}
	return reqs
}

func (b *backend) fanOutOverLostAnswers(t *testing.T) {
	// lose makes each proxy drop its next reply. The returned function counts the dropped replies.
	lose := func() (lost func() int) {
		before := int32(0)
		for _, l := range b.proxies {
			before += l.lost.Load()
			l.losing.Store(true)
		}
		return func() int {
			now := int32(0)
			for _, l := range b.proxies {
				l.losing.Store(false)
				now += l.lost.Load()
			}
			return int(now - before)
		}
	}
	t.Run("sdk", b.withStableOwners(func(t *testing.T) (stayed bool) {
		replayed := 0
		for try := 0; replayed == 0; try++ {
			if try == maxDropAttempts {
				t.Fatal("no answer to a fan-out was lost")
			}
			pause(t, 200*time.Millisecond)
			reqs := fanOut(b.uids(group))
			began := time.Now()
			lost := lose()
			res, err := b.client.AllocMany(t.Context(), reqs)
			must(t, err)
			n := lost()
			for i, r := range res {
				if r.Count != reqs[i].N || r.First != 1 && !forgotten(r, began) {
					t.Fatalf("%+v: a first message's number", r)
				}
				if r.Replayed {
					replayed++
				}
			}
			t.Logf("%d answers were lost, %d keys answered again", n, replayed)
			stayed = b.repeatFanOut(t, reqs, res, began)
		}
		return stayed
	}))
	t.Run("grpc", b.withStableOwners(func(t *testing.T) bool {
		conn := b.conn(t, b.proxies["a1"].Addr())
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		_, err := conn.Current(ctx, &seqpb.CurrentRequest{Space: "uid", Uids: []uint64{0}})
		must(t, err)
		var req *seqpb.AllocRequest
		var asked time.Time
		err = nil
		for try := 0; err == nil; try++ {
			if try == maxDropAttempts {
				t.Fatal("no answer to a fan-out was lost")
			}
			req = &seqpb.AllocRequest{Space: "uid", Uids: b.uidsOf(t, "a1", group)}
			id := newID()
			for range req.Uids {
				req.RequestIds = append(req.RequestIds, id[:])
			}
			lost := lose()
			asked = time.Now()
			_, err = conn.Alloc(ctx, req)
			lost()
		}
		t.Log(err)
		for range 2 {
			rep, err := conn.Alloc(ctx, req)
			must(t, err)
			if len(rep.Failures) > 0 {
				t.Fatalf("%v", rep.Failures[0])
			}
			if rep.WindowSinceMs >= uint64(asked.UnixMilli()) {
				return false
			}
			if len(rep.Replayed) != group {
				t.Fatalf("%d replayed", len(rep.Replayed))
			}
			for i, first := range rep.First {
				if first != 1 {
					t.Fatalf("uid %d: %d", req.Uids[i], first)
				}
			}
		}
		return true
	}))
}

// Reports whether a retry was executed again because the key's owner no longer knew its request ID.
// This can happen after the key changes owners.
func forgotten(r client.Result, asked time.Time) bool {
	return !r.Replayed && r.WindowSince.Add(time.Millisecond).After(asked)
}

// repeatFanOut resends a completed multi-key allocation, and reports whether at least 90% of the
// keys returned their original numbers.
func (b *backend) repeatFanOut(t *testing.T, reqs []client.Request, before []client.Result, asked time.Time) (stayed bool) {
	t.Helper()
	again, err := b.client.AllocMany(t.Context(), reqs)
	must(t, err)
	keys, lost := make([]client.Key, len(reqs)), 0
	for i, r := range again {
		keys[i] = r.Key
		switch {
		case r.Replayed && r.First == before[i].First && r.Count == before[i].Count:
		case forgotten(r, asked):
			lost++
		default:
			t.Fatalf("repeated: %+v, was %+v", r, before[i])
		}
	}
	now, err := b.client.CurrentMany(t.Context(), keys)
	must(t, err)
	for i, r := range now {
		if again[i].Replayed && before[i].First == 1 && r.Current != reqs[i].N {
			t.Fatalf("%s is at %d after a message of %d numbers", r.Key, r.Current, reqs[i].N)
		}
	}
	t.Logf("repeated: of %d keys %d were moved without their request ids", len(reqs), lost)
	return lost <= len(reqs)/10
}

func (b *backend) fanOutWithOwnerDown(t *testing.T) (stayed bool) {
	reqs := fanOut(b.uids(group))
	down, downs := map[client.Key]bool{}, 0
	for _, r := range reqs {
		route, err := b.client.Route(t.Context(), r.Key)
		must(t, err)
		if route.Owner == "a2" {
			down[r.Key] = true
			downs++
		}
	}
	must(t, b.Kill("a2"))
	asked := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	res, err := b.client.AllocMany(ctx, reqs)
	if err == nil {
		must(t, b.process("a2").StartReady(t.Context()))
		return false
	}
	var partial *client.PartialError
	if !errors.As(err, &partial) || partial.Total != group {
		t.Fatalf("with an owner down: %v", err)
	}
	failed, served := 0, 0
	for i, r := range res {
		var e *client.Error
		switch {
		case r.Err == nil && r.First == 1 && r.Count == reqs[i].N:
			served++
		case errors.As(r.Err, &e) && e.Key == r.Key && e.Kind != client.KindInvalidArgument:
			failed++
		default:
			t.Fatalf("%+v, of an owner that is down: %v", r, down[r.Key])
		}
	}
	t.Logf("%d of %d keys failed: %v", failed, group, err)
	if failed != partial.Failed {
		t.Errorf("%d keys failed, the error speaks of %d", failed, partial.Failed)
	}
	// Allow a 10% margin: some keys may have just changed owner, and a slow machine serves fewer
	// keys within the timeout.
	stayed = failed >= downs*9/10 && served >= (group-downs)*9/10
	if !stayed {
		t.Logf("%d keys were served; %d were of the owner that is down", served, downs)
	}
	must(t, b.process("a2").StartReady(t.Context()))
	whole, err := b.client.AllocMany(t.Context(), reqs)
	must(t, err)
	for i, r := range whole {
		good := r.First == 1 && r.Count == reqs[i].N && (r.Replayed || res[i].Err != nil)
		if !good && !forgotten(r, asked) {
			t.Fatalf("repeated: %+v, was %+v", r, res[i])
		}
	}
	stayed = b.repeatFanOut(t, reqs, whole, asked) && stayed

	// A plain gRPC client can allocate the keys of all owners through one node.
	req := &seqpb.AllocRequest{Space: "uid", Uids: b.uids(group)}
	cctx, ccancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer ccancel()
	rep, err := b.conn(t, b.proxies["a1"].Addr()).Alloc(cctx, req)
	must(t, err)
	if len(rep.Failures) > 0 {
		t.Fatalf("%d keys failed: %v", len(rep.Failures), rep.Failures[0])
	}
	for i, first := range rep.First {
		if first != 1 {
			t.Fatalf("uid %d: %d", req.Uids[i], first)
		}
	}
	return stayed
}
