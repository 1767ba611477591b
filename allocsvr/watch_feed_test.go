package allocsvr

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// feedReads counts a node's reads from the stores, and can change what its feed gets.
type feedReads struct {
	keys, pages atomic.Int64
	// noPage makes the leader reply without a page. forget makes it lose the changes of its pages.
	noPage, forget atomic.Bool
}

type feedConn struct {
	StoreConn
	*feedReads
}

func (s *feedReads) install(c *Config) {
	dial := c.Dial
	c.Dial = func(addr string) (StoreConn, error) {
		conn, err := dial(addr)
		return feedConn{conn, s}, err
	}
}

func (c feedConn) Read(ctx context.Context, q *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	c.keys.Add(int64(len(q.Keys)))
	if q.Feed == nil {
		return c.StoreConn.Read(ctx, q)
	}
	c.pages.Add(1)
	if c.noPage.Load() {
		return &seqpb.ReadReply{}, nil
	}
	rep, err := c.StoreConn.Read(ctx, q)
	if err == nil && c.forget.Load() && len(rep.Feed.GetChanges()) > 0 {
		rep.Feed.Changes, rep.Feed.Restarted = nil, true
	}
	return rep, err
}

func (r *rig) setExact(exact bool) {
	r.t.Helper()
	time.Sleep(time.Millisecond)
	if rep := r.store.Apply(state.SetExact{Space: "uid", Exact: exact, NowMS: time.Now().UnixMilli()}); rep.Refusal != state.OK {
		r.t.Fatal(rep.Refusal)
	}
}

// inFeedRig runs f with the owner of all sections, and a node that owns none and whose reads are counted.
func inFeedRig(t *testing.T, f func(r *rig, owner, other *node, reads *feedReads)) {
	t.Helper()
	inRig(t, storetest.Config{}, func(r *rig) {
		r.store.Apply(state.SetVersion{Version: state.MaxVersion})
		r.setExact(true)
		owner, reads := r.boot("a1"), &feedReads{}
		r.store.Assign("a1")
		other := r.boot("b1", reads.install)
		settle()
		f(r, owner, other, reads)
	})
}

func uids(n int) (keys []terms.Key) {
	for i := range uint64(n) {
		keys = append(keys, uid(i))
	}
	return keys
}

// watchAll returns once every key has its first value, and the stream has been idle for a while.
func (n *node) watchAll(t *testing.T, keys ...terms.Key) *keyWatcher {
	w := n.watch(t, keys...)
	w.until("first values", func() bool { return len(w.values) == len(keys) })
	w.idle(2 * watchAlive)
	return w
}

// idle reads the stream for some time.
func (w *keyWatcher) idle(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		w.take()
	}
}

func TestIdleWatchesReadNoKeyFromTheStores(t *testing.T) {
	for _, exact := range []bool{true, false} {
		inFeedRig(t, func(r *rig, owner, other *node, reads *feedReads) {
			if !exact {
				r.setExact(false)
				r.store.Move("b1", allSections...)
				time.Sleep(time.Second)
				owner = other
			}
			const n = 5000
			w := other.watchAll(t, uids(n)...)
			keys, pages := reads.keys.Load(), reads.pages.Load()
			if keys < n || keys > 2*n {
				t.Errorf("exact %v: the first values of %d keys took reads of %d", exact, n, keys)
			}
			w.idle(time.Minute)
			if got := reads.pages.Load() - pages; exact && got > 61 || !exact && got > 0 {
				t.Errorf("exact %v: an idle minute took %d requests for the feed", exact, got)
			}
			for i := range uint32(20) {
				owner.take(t, uid(uint64(i)), 3)
				w.until("a change", func() bool { return w.values[i] == 3 })
			}
			if got := reads.keys.Load() - keys; got != 0 {
				t.Errorf("exact %v: %d more keys were read", exact, got)
			}
		})
	}
}

func TestFeedRunsOnlyWhileAKeyOfAnExactSpaceIsWatched(t *testing.T) {
	inFeedRig(t, func(_ *rig, owner, other *node, reads *feedReads) {
		for round := range uint64(2) {
			pages := reads.pages.Load()
			owner.take(t, uid(1), 1)
			time.Sleep(time.Minute)
			if got := reads.pages.Load() - pages; got != 0 {
				t.Errorf("%d requests for the feed without a watch", got)
			}
			w := other.watchAll(t, uid(1))
			owner.take(t, uid(1), 1)
			w.until("a change", func() bool { return w.values[0] == 2*round+2 })
			other.closing[round]()
			<-w.done
		}
	})
}

func TestFeedStopsWhenTheWatchedSpaceBecomesOrdinary(t *testing.T) {
	inFeedRig(t, func(r *rig, _, other *node, reads *feedReads) {
		r.store.Move("b1", allSections...)
		w := other.watchAll(t, uid(1))
		r.setExact(false)
		w.idle(5 * time.Second)
		pages := reads.pages.Load()
		w.idle(time.Minute)
		if got := reads.pages.Load() - pages; pages == 0 || got != 0 {
			t.Errorf("%d requests for the feed before the switch, and %d after it", pages, got)
		}
	})
}

func TestFeedResumesAfterAnOutageWithoutReadingTheKeys(t *testing.T) {
	inFeedRig(t, func(_ *rig, owner, other *node, reads *feedReads) {
		w := other.watchAll(t, uids(100)...)
		keys := reads.keys.Load()
		other.net.Cut(true)
		other.net.Break()
		owner.take(t, uid(7), 2)
		time.Sleep(700 * time.Millisecond)
		if lag := other.Stats().feedLag; lag < 500*time.Millisecond {
			t.Errorf("the lag is %v during the outage", lag)
		}
		other.net.Cut(false)
		w.until("the change", func() bool { return w.values[7] == 2 })
		if st := other.Stats(); reads.keys.Load() != keys || st.feedLag != 0 || st.feedRestarts != 0 || st.watchStreams != 1 {
			t.Errorf("%d keys were read again; the lag is %v after %d restarts, with %d streams", reads.keys.Load()-keys, st.feedLag, st.feedRestarts, st.watchStreams)
		}
	})
}

func TestKeysAreReadAgainWhenTheFeedHasFallenBehind(t *testing.T) {
	inFeedRig(t, func(_ *rig, owner, other *node, reads *feedReads) {
		w := other.watchAll(t, uids(100)...)
		reads.forget.Store(true)
		owner.take(t, uid(7), 2)
		w.until("the change", func() bool { return w.values[7] == 2 })
		if n := other.Stats().feedRestarts; n != 1 {
			t.Errorf("%d restarts", n)
		}
	})
}

func TestWatchOutlastsRepliesWithoutAPage(t *testing.T) {
	inFeedRig(t, func(_ *rig, owner, other *node, reads *feedReads) {
		w := other.watchAll(t, uids(10)...)
		reads.noPage.Store(true)
		owner.take(t, uid(7), 2)
		time.Sleep(100 * time.Millisecond)
		owner.take(t, uid(7), 2)
		reads.noPage.Store(false)
		w.until("the change", func() bool { return w.values[7] == 4 })
	})
}

func TestWatchOfAnExactSpaceReportsAnAdvanceAndSurvivesAHandover(t *testing.T) {
	inFeedRig(t, func(r *rig, owner, other *node, reads *feedReads) {
		w := other.watchAll(t, uid(1))
		keys := reads.keys.Load()
		r.store.Move("b1", allSections...)
		time.Sleep(time.Second)
		owner.advance(t, issue.Advance{Key: uid(1), To: 500})
		w.until("the advance", func() bool { return w.values[0] == 500 })
		if reads.keys.Load() != keys {
			t.Error("the key was read again")
		}
	})
}

func TestWatchFollowsSwitchesOfItsSpace(t *testing.T) {
	inFeedRig(t, func(r *rig, owner, other *node, _ *feedReads) {
		atOwner, elsewhere := owner.watchAll(t, uid(1)), other.watchAll(t, uid(1))
		r.setExact(false)
		elsewhere.until("the redirect", func() bool { return elsewhere.failed[0].GetOwnerAddr() == "a1:1" })
		owner.take(t, uid(1), 1)
		atOwner.until("a number from memory", func() bool { return atOwner.values[0] == 1 })
		r.setExact(true)
		settle()
		owner.take(t, uid(1), 1) // This releases the reservation.
		other.take(t, uid(1), 1)
		atOwner.until("a number from the stores", func() bool { return atOwner.values[0] == 3 })
	})
}

func TestWatchedKeysAreRedirectedWhenTheirRangeMigrates(t *testing.T) {
	for _, exact := range []bool{true, false} {
		inFeedRig(t, func(r *rig, owner, _ *node, _ *feedReads) {
			r.setExact(exact)
			settle()
			w := owner.watchAll(t, uid(1), uid(5<<8))
			p := r.store.Freeze(migratingRange)
			settle()
			p.Seal()
			p.Commit(false)
			w.until("the redirect", func() bool { return len(w.failed) > 0 })
			if w.idle(2 * watchAlive); len(w.failed) != 1 || w.failed[0].GetCode() != seqpb.Code_CODE_NOT_OWNER {
				t.Errorf("exact %v: failures %v", exact, w.failed)
			}
		})
	}
}

func TestWatchOfAnExactSpaceEndsWhenItsNodeIsCutOff(t *testing.T) {
	inFeedRig(t, func(_ *rig, _, other *node, _ *feedReads) {
		w := other.watchAll(t, uid(1))
		other.net.Cut(true)
		for limit := time.After(5 * time.Second); ; {
			select {
			case <-w.sent:
			case <-limit:
				t.Fatal("the stream goes on")
			case err := <-w.done:
				if status.CodeOf(err) != seqpb.Code_CODE_UNAVAILABLE {
					t.Errorf("it ended with %v", err)
				}
				return
			}
		}
	})
}

func TestWatchReportsTheFirstNumberAfterAGap(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		a.advance(t, issue.Advance{Key: uid(1), To: 50})
		w := a.watchAll(t, uid(1))
		if got := a.take(t, uid(1), 1); got.GapTo != 50 {
			t.Fatalf("got %+v", got)
		}
		w.until("the number", func() bool { return w.values[0] == 51 })
	})
}

// blockedStream accepts one message, and then no more.
type blockedStream struct {
	ctx   context.Context
	first chan struct{}
}

func (s blockedStream) Context() context.Context { return s.ctx }

func (s blockedStream) Send(*seqpb.KeyValues) error {
	close(s.first)
	<-s.ctx.Done()
	return s.ctx.Err()
}

func TestWakingAWatcherMakesNoHeapAllocation(t *testing.T) {
	const n = 1001 // Each key is used once, so each call wakes a watcher.
	s, req := warmServer(t, n), &seqpb.WatchKeysRequest{Space: "uid"}
	for i := range uint64(n) {
		req.Uids = append(req.Uids, i)
	}
	stream, ended := blockedStream{t.Context(), make(chan struct{})}, make(chan error, 1)
	go func() { ended <- s.WatchKeys(req, stream) }()
	t.Cleanup(func() { <-ended })
	<-stream.first
	next := uint64(0)
	if allocs := testing.AllocsPerRun(n-1, func() {
		if _, err := s.Local().AllocOne(context.Background(), uid(next), 1, nil); err != nil {
			t.Fatal(err)
		}
		next++
	}); allocs != 0 {
		t.Errorf("%v allocations a call", allocs)
	}
}

// A node may not see a range leave and come back, so the stores must tell it of the new numbers.
func TestFeedCarriesTheCountersThatAMigrationBrings(t *testing.T) {
	inFeedRig(t, func(r *rig, _, other *node, _ *feedReads) {
		p := r.store.Freeze(migratingRange)
		settle()
		p.Seal()
		p.Commit(false)
		before, err := other.session.ReadFeed(r.t.Context(), 0)
		testenv.Must(t, err)
		r.store.Back(migratingRange, false, state.KeyedRecord{Key: uid(1), Floor: 10, Bound: 10})
		page, err := other.session.ReadFeed(r.t.Context(), before.Position)
		testenv.Must(t, err)
		changes := map[terms.Key]terms.Seq{}
		testenv.Must(t, changefeed.Each(page, func(k terms.Key, v terms.Seq) { changes[k] = v }))
		if len(changes) != 1 || changes[uid(1)] != 10 {
			t.Errorf("the feed has %v", changes)
		}
	})
}
