package chaos

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// watcher models a sync gateway, which tracks the latest number reported for each key.
type watcher struct {
	t      *testing.T
	mu     sync.Mutex
	told   map[client.Key]int64
	calls  int
	missed int
	// If the hold channel is not nil, the watch callback blocks until it is closed.
	hold chan struct{}
}

func (b *backend) watch(t *testing.T, keys []client.Key) *watcher {
	w := &watcher{t: t, told: map[client.Key]int64{}}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := b.client.WatchKeys(ctx, keys, w.news); !errors.Is(err, context.Canceled) {
			t.Errorf("a watch ended with %v", err)
		}
	}()
	t.Cleanup(func() {
		stop()
		<-done
	})
	return w
}

func (w *watcher) news(n client.KeyNews) {
	w.mu.Lock()
	for _, r := range n.Readings {
		if old, ok := w.told[r.Key]; ok && r.Current <= old {
			w.t.Errorf("%s: told %d after %d", r.Key, r.Current, old)
		}
		w.told[r.Key] = r.Current
	}
	w.calls++
	if n.Missed {
		w.missed++
	}
	hold := w.hold
	w.mu.Unlock()
	if hold != nil {
		<-hold
	}
}

func (w *watcher) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// awaitAtLeastCurrent waits until the watcher has seen at least the current number of each key.
func (b *backend) awaitAtLeastCurrent(t *testing.T, w *watcher, keys []client.Key) (now []client.Reading) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	now, err := b.client.CurrentMany(ctx, keys)
	must(t, err)
	testenv.EventuallySucceeds(t, 30*time.Second, func() error {
		behind := 0
		w.locked(func() {
			for _, r := range now {
				if told, ok := w.told[r.Key]; !ok || told < r.Current {
					behind++
				}
			}
		})
		if behind > 0 {
			return fmt.Errorf("the watcher lacks the newest number of %d keys", behind)
		}
		return nil
	})
	return now
}

// awaitCurrent waits until the watcher has seen exactly the current number of each key. No
// allocations may be running.
func (b *backend) awaitCurrent(t *testing.T, w *watcher, keys []client.Key) {
	t.Helper()
	now := b.awaitAtLeastCurrent(t, w, keys)
	w.locked(func() {
		for _, r := range now {
			if w.told[r.Key] != r.Current {
				t.Errorf("%s: told %d, and it is at %d", r.Key, w.told[r.Key], r.Current)
			}
		}
	})
}

func keysOf(uids []uint64) []client.Key {
	keys := make([]client.Key, len(uids))
	for i, uid := range uids {
		keys[i] = client.UID(uid)
	}
	return keys
}

// watchSlowly checks that allocations complete while the watchers are not reading their updates.
func (b *backend) watchSlowly(t *testing.T) {
	uids := b.uidsOf(t, "a1", 5000)
	keys := keysOf(uids)
	reqs := make([]client.Request, len(keys))
	for i, k := range keys {
		reqs[i] = client.Request{Key: k, N: 1}
	}
	all := func() {
		if _, err := b.client.AllocMany(t.Context(), reqs); err != nil {
			t.Fatal(err)
		}
	}
	all()
	sdk := b.watch(t, keys)
	b.awaitCurrent(t, sdk, keys)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	plain, err := b.conn(t, b.proxies["a1"].Addr()).WatchKeys(ctx, &seqpb.WatchKeysRequest{Space: "uid", Uids: uids})
	must(t, err)
	defer func() { _ = plain.Close() }()
	told := make([]uint64, len(uids))
	take := func() *seqpb.KeyValues {
		m, err := plain.Recv()
		must(t, err)
		for _, f := range m.Failures {
			t.Fatalf("%v", f)
		}
		for j, i := range m.Index {
			if m.Current[j] <= told[i] {
				t.Errorf("uid %d: told %d after %d", uids[i], m.Current[j], told[i])
			}
			told[i] = m.Current[j]
		}
		return m
	}
	take()

	hold := make(chan struct{})
	sdk.locked(func() { sdk.hold = hold })
	rounds, values := 0, 0
	for began := time.Now(); time.Since(began) < 700*time.Millisecond || rounds < 50; rounds++ {
		all()
	}
	want := uint64(1 + rounds)
	before := 0
	sdk.locked(func() { before, sdk.hold = sdk.calls, nil })
	close(hold)
	b.awaitCurrent(t, sdk, keys)
	missed := uint32(0)
	for behind := true; behind; {
		m := take()
		missed += m.Missed
		values += len(m.Index)
		behind = false
		for _, n := range told {
			behind = behind || n < want
		}
	}
	sdk.locked(func() {
		t.Logf("%d rounds of %d keys while nobody took; then the SDK's consumer was told in %d calls, the plain one of %d values, and %d times that it missed some",
			rounds, len(keys), sdk.calls-before, values, missed)
		if sdk.missed == 0 || missed == 0 {
			t.Errorf("told of missed news: the SDK's consumer %d times, the plain one of %d", sdk.missed, missed)
		}
		if most := rounds * 3 / 4; sdk.calls-before > most || values > most*len(keys) {
			t.Errorf("%d rounds were queued: %d calls, %d values", rounds, sdk.calls-before, values)
		}
	})
}

// watchAcrossFailures checks that a watch reaches each key's latest number, and never goes
// backward, across drains, kills and machine loss.
func (b *backend) watchAcrossFailures(t *testing.T) {
	keys := keysOf(b.uids(1600))
	for i := range keys {
		if i%2 == 0 {
			keys[i] = client.Name("conv", "watched_"+keys[i].String())
		}
	}
	w := b.watch(t, keys)
	var writing sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for i := range 2 {
		writing.Go(func() {
			rng := testenv.Rand(uint64(i), 11)
			for ctx.Err() == nil {
				reqs := make([]client.Request, 50)
				for j := range reqs {
					reqs[j] = client.Request{Key: keys[rng.IntN(len(keys))], N: 1, RequestID: newID()}
				}
				call, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				_, err := b.client.AllocMany(call, reqs)
				cancel()
				if err != nil {
					t.Errorf("while owners come and go: %v", err)
					return
				}
			}
		})
	}
	calls := func() (n int) {
		w.locked(func() { n = w.calls })
		return n
	}
	act := func(what string, do func()) {
		before, began := calls(), time.Now()
		do()
		b.awaitAtLeastCurrent(t, w, keys)
		t.Logf("%-28s %v, told in %d calls", what, time.Since(began).Round(time.Millisecond), calls()-before)
	}
	act("at first", func() {})
	for _, node := range b.Allocs() {
		act("drain of "+node, func() {
			must(t, b.Drain(t.Context(), node))
			must(t, b.Undrain(t.Context(), node))
		})
		act("kill and restart of "+node, func() {
			must(t, b.Kill(node))
			must(t, b.process(node).StartReady(t.Context()))
		})
	}
	act("loss of the machine of a1", func() {
		must(t, b.Kill("a1"))
		must(t, b.LoseMemory("a1"))
		pause(t, b.LeaseTTL()+500*time.Millisecond)
		must(t, b.process("a1").StartReady(t.Context()))
	})
	stop()
	writing.Wait()
	b.awaitCurrent(t, w, keys)
}
