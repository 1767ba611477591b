package keywatch

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const testHistory = 77

// testFeed gives a replay the pages that the test sends.
type testFeed struct {
	history atomic.Uint64
	pages   chan *seqpb.FeedPage
	foreign terms.Key
}

func (f *testFeed) History(terms.SpaceID) uint64 { return f.history.Load() }
func (f *testFeed) Covers(k terms.Key) bool      { return k != f.foreign }

func (f *testFeed) Read(ctx context.Context, _ uint64) (*seqpb.FeedPage, error) {
	select {
	case page := <-f.pages:
		return page, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (f *testFeed) replay(position uint64, value terms.Seq, keys ...terms.Key) {
	page := &seqpb.FeedPage{Position: position}
	for _, k := range keys {
		page.Changes = changefeed.Append(page.Changes, k, value)
	}
	f.pages <- page
}

func (r *rig) advance(position uint64) { r.Advance(position, func() error { return nil }) }

// resumeAt10 resumes a stream with the key 0, on a node whose feed is at 20.
func (r *rig) resumeAt10(wholeSpace bool) *client {
	r.feed.pages = make(chan *seqpb.FeedPage, 10)
	r.feed.history.Store(testHistory)
	r.SetHistories(map[terms.SpaceID]uint64{1: testHistory})
	r.advance(20)
	from := &seqpb.WatchPosition{History: testHistory, Index: 10}
	c := r.subscribeAs(&Resumable{Space: 1, From: from, WholeSpace: wholeSpace}, nil, make(chan Edit))
	c.edits <- Edit{Add: adding(key(0)).Add, Resumed: true}
	c.known()
	return c
}

func (c *client) resumeLast(k terms.Key) {
	c.edits <- Edit{Add: adding(k).Add, Resumed: true, ResumeDone: true}
}

func (c *client) wantPosition(index uint64) {
	c.r.t.Helper()
	time.Sleep(2 * heartbeat)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.position != index {
		c.r.t.Errorf("the position is %d, want %d", c.position, index)
	}
}

func TestResumingStreamGetsTheChangesOfItsSpaceBeforeItsKeysArrive(t *testing.T) {
	inRig(t, func(r *rig) {
		c := r.resumeAt10(true)
		r.feed.replay(15, 5, key(1), terms.Key{Space: 2})
		c.wantPosition(15)
		if len(c.changes) != 1 || c.changes[key(1)] != 5 {
			t.Errorf("the changes are %v", c.changes)
		}
		c.resumeLast(key(1))
		c.wantPosition(15) // The index passed 16 to 20 before the key joined.
		r.feed.replay(20, 6, key(1))
		c.wantPosition(20)

		r.feed.replay(21, 1, key(9))
		r.set(key(1), 7)
		r.advance(30)
		c.wantPosition(30)
		if c.want(1, 7); len(c.changes) != 1 || c.changes[key(1)] != 6 || r.keysRead() != 0 {
			t.Errorf("the changes are %v, and %d keys were read", c.changes, r.keysRead())
		}
	})
}

func TestResumingStreamOfARestrictedUserGetsOnlyItsOwnKeys(t *testing.T) {
	inRig(t, func(r *rig) {
		c := r.resumeAt10(false)
		r.feed.replay(20, 5, key(0), key(1), key(9))
		c.wantPosition(0) // It has not been sent the change of key 1.
		c.want(0, 5)
		c.resumeLast(key(1))
		c.wantPosition(20)
		if c.want(1, 5); len(c.changes) != 0 || r.keysRead() != 0 {
			t.Errorf("the changes are %v, and %d keys were read", c.changes, r.keysRead())
		}
	})
}

func TestResumedKeysAreReadIfThePositionIsLost(t *testing.T) {
	for name, lose := range map[string]func(*testFeed){
		"overrun":         func(f *testFeed) { f.pages <- &seqpb.FeedPage{Position: 20, Restarted: true} },
		"another history": func(f *testFeed) { f.history.Add(1) },
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				r.values[key(0)], r.values[key(1)] = 3, 4
				c := r.resumeAt10(true)
				lose(&r.feed)
				c.wantPosition(10)
				c.want(0, 3)
				r.locked(func() { r.down = true })
				c.resumeLast(key(1))
				c.wantPosition(10)
				r.locked(func() { r.down = false })
				c.wantPosition(20)
				c.want(1, 4)
			})
		})
	}
}

func TestResumedKeyThatTheFeedLacksIsRead(t *testing.T) {
	inRig(t, func(r *rig) {
		r.feed.foreign, r.values[key(0)] = key(0), 3
		c := r.resumeAt10(true)
		time.Sleep(time.Second)
		c.want(0, 3)
	})
}

func TestPositionWaitsForAReadThatBeganAfterTheLastInvalidation(t *testing.T) {
	inRig(t, func(r *rig) {
		r.perKey, r.timeout = 10*time.Second, time.Hour
		r.SetHistories(map[terms.SpaceID]uint64{1: testHistory})
		r.advance(20)
		c := r.subscribeAs(&Resumable{Space: 1}, keys(0, 1), nil)
		c.wantPosition(20)
		r.Invalidate(key(0))
		r.advance(30)
		time.Sleep(10 * time.Second)
		c.want(0, 0)
		c.wantPosition(20)
		time.Sleep(10 * time.Second)
		c.wantPosition(30)
	})
}

func TestJoinIsReadBeforeTheOtherKeysOfItsOwnStream(t *testing.T) {
	inRig(t, func(r *rig) {
		const n = 10_000
		r.perKey = time.Millisecond
		c := r.subscribe(nil, make(chan Edit))
		c.edits <- adding(keys(0, n)...)
		c.edits <- adding(key(n))
		time.Sleep(time.Second)
		c.want(n, 0)
		c.want(n-1, -1)
	})
}

func TestHandoverWaitsForItsStreamsButNotForEver(t *testing.T) {
	for _, moveTakes := range []time.Duration{time.Second, time.Hour} {
		inRig(t, func(r *rig) {
			h, began := NewHandover(), time.Now()
			leaving, exit := h.Enter()
			r.wg.Go(func() {
				<-leaving
				time.Sleep(moveTakes)
				exit()
			})
			h.Run(r.ctx, time.Minute)
			if late, _ := h.Enter(); time.Since(began) != min(moveTakes, time.Minute) || late != nil {
				t.Errorf("it took %v, and counts a later stream: %t", time.Since(began), late != nil)
			}
		})
	}
}
