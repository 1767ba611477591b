package allocsvr

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// releasedValues returns the last numbers that the node sent to the stores when it gave up a key,
// including retries.
func releasedValues(r *rig, k terms.Key) (curs []terms.Seq) {
	for _, b := range r.store.Executed() {
		for _, op := range b.Ops {
			if op.Kind == state.OpReleaseKey && op.Key == k {
				curs = append(curs, op.Cur)
			}
		}
	}
	return curs
}

// A migration starts while a key in its range is being evicted. The key's last number must be saved
// only once, and before the range leaves this node.
func TestMigrationWaitsForInFlightEviction(t *testing.T) {
	for _, fate := range []storetest.Fate{storetest.Deliver, storetest.LoseReply, storetest.LoseRequest} {
		inRig(t, storetest.Config{}, func(r *rig) {
			a := r.boot("a1", idleAfter(2*time.Second))
			r.store.Assign("a1")
			settle()
			for i := range uint64(200) {
				a.take(t, uid(i), uint32(1+i%7))
			}
			a.net.SetDelay(30 * time.Millisecond)
			a.net.Fates(fate)
			for a.Stats().Returning == 0 {
				time.Sleep(time.Millisecond)
			}
			p := r.store.Freeze(migratingRange)
			for range 100 {
				if p.Waiting() == 0 {
					break
				}
				time.Sleep(10 * time.Millisecond)
			}
			if p.Waiting() != 0 {
				t.Fatalf("fate %d: not vacated", fate)
			}
			for i := range uint64(200) {
				wantReleased(t, r, uid(i), terms.Seq(1+i%7))
				got := releasedValues(r, uid(i))
				if len(got) > 1 && fate == storetest.Deliver || len(slices.Compact(got)) != 1 || got[0] != terms.Seq(1+i%7) {
					t.Fatalf("fate %d: key %d was released as %v", fate, i, got)
				}
			}
			if st := a.Stats(); st.Returning != 0 || st.Keys != 0 {
				t.Errorf("%+v", st)
			}
			p.Thaw()
			settle()
			for i := range uint64(200) {
				a.wantNext(t, uid(i), terms.Seq(2+i%7))
			}
		})
	}
}

func TestKeyWithPendingReservationIsNotEvicted(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		a := r.boot("a1", idleAfter(time.Second))
		a.take(t, uid(1), 1)
		for range 30 {
			a.net.Fates(storetest.LoseRequest)
		}
		a.take(t, uid(1), 60) // low on numbers, so the node requests the next range
		for range 40 {
			time.Sleep(100 * time.Millisecond)
			tok := a.arena.Guard().Enter()
			cell, ok := a.arena.Find(uid(1))
			if _, _, closed := cell.Load(); !ok || closed {
				t.Error("closed while it was being raised")
			}
			tok.Exit()
		}
		a.wantNext(t, uid(1), 62)
	})
}

func TestCanceledMigrationsAndEvictionsCauseNoGapsOrDuplicates(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a := r.boot("a1", idleAfter(20*time.Millisecond), func(c *Config) { c.Steps = sections.Fixed(10) })
		r.store.Assign("a1")
		settle()
		done := make(chan struct{})
		go func() {
			defer close(done)
			next := map[uint64]terms.Seq{}
			for i := range uint64(1500) {
				u := i * i % 37 << 6
				res, err := a.Local().AllocOne(context.Background(), uid(u), 1+uint32(i%3), nil)
				if err != nil || res.First != next[u]+1 || res.GapTo != 0 {
					t.Errorf("uid %d: %+v, %v after %d", u, res, err, next[u])
					return
				}
				next[u] = res.First + terms.Seq(res.Count) - 1
				time.Sleep(time.Duration(i%7) * time.Millisecond)
			}
		}()
		p := r.store.Freeze(migratingRange)
		for i := 0; ; i++ {
			time.Sleep(time.Duration(i%41) * time.Millisecond)
			p.Thaw()
			select {
			case <-done:
				if st := a.Stats(); st.Evicted < 100 {
					t.Errorf("%d evictions", st.Evicted)
				}
				return
			case <-time.After(time.Duration(i%13) * time.Millisecond):
			}
			p = p.Again()
		}
	})
}

// A watcher must read an evicted key from the stores, even if it never saw the key in memory.
func TestWatcherSeesNumbersIssuedBeforeEviction(t *testing.T) {
	for _, seen := range []bool{true, false} {
		inRig(t, storetest.Config{}, func(r *rig) {
			a := r.boot("a1", idleAfter(100*time.Millisecond))
			r.store.Assign("a1")
			settle()
			if seen {
				a.take(t, uid(1), 7)
			}
			w := a.watch(t, uid(1))
			w.until("first value", func() bool { return len(w.values) == 1 })
			w.take() // Receive a keepalive, so that no update is pending.
			for a.holds(uid(1)) {
				w.take()
			}
			want := w.values[0]
			// Act as a slow consumer: read no updates while the key is used and evicted.
			time.Sleep(watchAlive + watchInterval)
			for range 3 {
				a.take(t, uid(1), 5)
				want += 5
				for a.holds(uid(1)) {
					time.Sleep(time.Millisecond)
				}
			}
			w.until("the newest", func() bool { return w.values[0] == want })
			if got := w.values[0]; got != want || len(w.failed) != 0 {
				t.Errorf("seen %v: %d, want %d; %v", seen, got, want, w.failed)
			}
		})
	}
}

// One request contains a key that is being migrated, and more new keys than fit in memory. Only the
// migrating key may fail.
func TestMigratingKeyDoesNotBlockOtherKeysWhenMemoryIsFull(t *testing.T) {
	inRig(t, storetest.Config{Sections: pageEach}, func(r *rig) {
		a := r.boot("a1", func(c *Config) { c.ArenaMaxBytes = 2 << 20 })
		r.store.Assign("a1")
		settle()
		r.store.Freeze(migratingRange)
		settle()
		req := &seqpb.AllocRequest{Space: "uid", Uids: []uint64{1}, TimeoutMs: 2000}
		for i := uint64(10); i < 1200; i++ { // Each key needs its own page, which overfills the arena.
			req.Uids = append(req.Uids, i<<terms.BlockShift)
		}
		start := time.Now()
		rep, err := a.Alloc(context.Background(), req)
		if err != nil || len(rep.Failures) != 1 || rep.Failures[0].Index != 0 || rep.Failures[0].Code != seqpb.Code_CODE_NOT_READY {
			t.Fatalf("%v, %d failures: %+v", err, len(rep.GetFailures()), rep.GetFailures()[:min(2, len(rep.GetFailures()))])
		}
		for i, first := range rep.First[1:] {
			if first != 1 {
				t.Errorf("key %d got %d", i+1, first)
			}
		}
		if took := time.Since(start); took < 1900*time.Millisecond || took > 2100*time.Millisecond {
			t.Errorf("answered after %v", took)
		}
	})
}

// A key may be freed and reloaded at another address after the eviction scan has seen it. Eviction
// must therefore not use the address from the scan.
func TestEvictionDoesNotAffectKeyReloadedSinceItsScan(t *testing.T) {
	conv, _ := terms.DefaultSpaces()[1].NameKey("a conversation")
	for _, k := range []terms.Key{uid(1), conv} {
		inRig(t, auto, func(r *rig) {
			a := r.boot("a1", idleAfter(2*time.Second))
			a.take(t, k, 5)
			a.net.SetDelay(20 * time.Millisecond)
			for a.Stats().Returning == 0 {
				time.Sleep(time.Millisecond)
			}
			time.Sleep(time.Millisecond) // Wait until the eviction has been sent to the stores.
			tok := a.arena.Guard().Enter()
			cell, ok := a.arena.Find(k)
			if !ok {
				t.Fatal("forgotten before its release was acknowledged")
			}
			a.wantNext(t, k, 6)
			w := a.serving.Load()
			items := w.Of(k).ReleaseIdle([]arena.Held{{Key: k, Cell: cell, Closed: true}})
			tok.Exit()
			_ = a.queue.Submit(storelink.Release, items...)
			a.wantNext(t, k, 7)
			a.wantCurrent(t, k, 7)
		})
	}
}
