package client_test

import (
	"context"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// script is a transport on which the test plays the nodes' part of editable streams.
type script struct {
	frames.Transport
	t      *testing.T
	opened chan *scriptedStream
	watch  *client.KeyWatch
	space  terms.SpaceID
	// restore records a restore of the cluster, and waits until the client knows of it. It calls meanwhile
	// before it tells the client.
	restore func(meanwhile func())
}

type scriptedConn struct {
	frames.Conn
	*script
}

type scriptedStream struct {
	t        *testing.T
	ctx      context.Context
	requests chan *seqpb.WatchKeysRequest
	messages chan *seqpb.KeyValues
	edits    uint64
	// late is a message that was received just before the client ended the stream.
	late atomic.Pointer[seqpb.KeyValues]
}

func (s *script) Dial(addr string, cluster func() string) (frames.Conn, error) {
	conn, err := s.Transport.Dial(addr, cluster)
	return scriptedConn{conn, s}, err
}

func (c scriptedConn) WatchKeys(ctx context.Context, q *seqpb.WatchKeysRequest) (frames.KeyStream, error) {
	s := &scriptedStream{t: c.t, ctx: ctx}
	s.requests, s.messages = make(chan *seqpb.WatchKeysRequest, 1), make(chan *seqpb.KeyValues)
	c.opened <- s
	return s, s.Send(q)
}

func (s *scriptedStream) Close() error { return nil }

func (s *scriptedStream) Send(q *seqpb.WatchKeysRequest) error {
	s.requests <- q
	return nil
}

func (s *scriptedStream) Recv() (*seqpb.KeyValues, error) {
	select {
	case m, open := <-s.messages:
		if !open {
			return nil, io.EOF
		}
		return m, nil
	case <-s.ctx.Done():
		if m := s.late.Swap(nil); m != nil {
			return m, nil
		}
		return nil, s.ctx.Err()
	}
}

// expect takes the next request.
func (s *scriptedStream) expect(resumed bool, uids ...uint64) *seqpb.WatchKeysRequest {
	s.t.Helper()
	select {
	case q := <-s.requests:
		s.edits++
		if q.Resumed != resumed || !slices.Equal(q.Uids, uids) {
			s.t.Fatalf("got the uids %v, resumed: %t; want %v, %t", q.Uids, q.Resumed, uids, resumed)
		}
		return q
	case <-time.After(time.Second):
		s.t.Fatalf("no request for %v", uids)
		return nil
	}
}

func (s *scriptedStream) answer(m *seqpb.KeyValues) {
	m.Edits = s.edits
	s.messages <- m
	synctest.Wait()
}

func (s *script) change(uid uint64, value terms.Seq) []byte {
	return changefeed.Append(nil, terms.Key{Space: s.space, Hi: uid}, value)
}

func (s *script) wantOnly(uid uint64, value int64) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Millisecond)
	defer cancel()
	n, err := s.watch.Next(ctx)
	if len(n.Readings) != 1 || n.Readings[0].Key != client.UID(uid) || n.Readings[0].Current != value {
		s.t.Fatalf("got %v, %v; want uid %d at %d", n, err, uid, value)
	}
}

func atIndex(index uint64) *seqpb.WatchPosition {
	return &seqpb.WatchPosition{History: 1, Index: index}
}

// inScript runs f once the uids 0 to 5 have values on a stream at position 10. A request takes two keys.
func inScript(t *testing.T, f func(s *script, first *scriptedStream)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFake("a:1")
		s := &script{Transport: cluster, t: t, opened: make(chan *scriptedStream, 100)}
		c := dial(t, cluster, client.WithTransport(s), client.WithMaxBatch(2), discardLog)
		s.restore = func(meanwhile func()) {
			cluster.change(func() { cluster.Restores.TimesMS, cluster.Version = []int64{1}, cluster.Version+1 })
			meanwhile()
			cluster.change(cluster.Push)
			if time.Sleep(500 * time.Millisecond); c.Routes().LastRestore() == 0 {
				t.Fatal("the client does not know of the restore")
			}
		}
		space, _ := c.Routes().Space("uid")
		s.watch, s.space = c.NewWatch(), space.ID
		defer s.watch.Close()
		var keys []client.Key
		for uid := range uint64(6) {
			keys = append(keys, client.UID(uid))
		}
		testenv.Must(t, s.watch.Add(keys...))
		first := <-s.opened
		for i := uint32(0); i < 6; i += 2 {
			first.expect(false, uint64(i), uint64(i+1))
			first.answer(&seqpb.KeyValues{Index: []uint32{i, i + 1}, Current: []uint64{1, 1}, Position: atIndex(10)})
		}
		_, err := s.watch.Next(t.Context())
		testenv.Must(t, err)
		f(s, first)
	})
}

func TestRemovalsReachTheNode(t *testing.T) {
	inScript(t, func(s *script, first *scriptedStream) {
		s.watch.Remove(client.UID(3))
		if q := first.expect(false); !slices.Equal(q.Remove, []uint32{3}) {
			t.Errorf("the edit removes %v", q.Remove)
		}
	})
}

func TestMovingWatchReportsChangesAndTakesJoinsBeforeItsKeysAreResent(t *testing.T) {
	inScript(t, func(s *script, first *scriptedStream) {
		s.watch.Add(client.UID(6))
		first.expect(false, 6) // It gets no value, so the position does not hold for it.
		close(first.messages)

		second := <-s.opened
		if q := second.expect(true, 5, 4); q.Resume.GetIndex() != 10 || q.ResumeDone {
			t.Errorf("the first request is %+v", q)
		}
		s.watch.Remove(client.UID(1))
		changes := slices.Concat(s.change(0, 7), s.change(1, 7), s.change(6, 7), s.change(99, 7))
		second.answer(&seqpb.KeyValues{Changes: changes, Position: atIndex(12)})
		s.wantOnly(0, 7)
		second.expect(false, 6)
		second.answer(&seqpb.KeyValues{Index: []uint32{2}, Current: []uint64{8}})
		s.wantOnly(6, 8)
		second.expect(true, 3, 2)

		third := <-s.opened // The second node has fallen silent.
		if q := third.expect(true, 2, 3); q.Resume.GetIndex() != 12 {
			t.Errorf("the second move begins at %v", q.Resume)
		}
		for i, uids := range [][]uint64{{6, 4}, {5, 0}, nil} {
			third.answer(&seqpb.KeyValues{})
			if q := third.expect(true, uids...); q.ResumeDone != (i == 2) {
				t.Errorf("request %d is %+v", i, q)
			}
		}
	})
}

func TestStoppingNodeReportsTheKeysThatHaveNotMovedYet(t *testing.T) {
	inScript(t, func(s *script, first *scriptedStream) {
		first.answer(&seqpb.KeyValues{Leaving: true})
		second := <-s.opened
		for i, uids := range [][]uint64{{5, 4}, {3, 2}} {
			second.expect(true, uids...)
			first.answer(&seqpb.KeyValues{Index: []uint32{0}, Current: []uint64{uint64(2 + i)}})
			s.wantOnly(0, int64(2+i))
			second.answer(&seqpb.KeyValues{})
		}
		second.expect(true, 1, 0)
		second.answer(&seqpb.KeyValues{})
		if first.ctx.Err() == nil {
			t.Error("the old stream stays open")
		}
	})
}

func TestKeyWhoseFirstValueArrivesDuringAMoveIsReadAgain(t *testing.T) {
	inScript(t, func(s *script, first *scriptedStream) {
		testenv.Must(t, s.watch.Add(client.UID(6)))
		first.expect(false, 6)
		first.answer(&seqpb.KeyValues{})
		for _, uid := range []uint64{7, 9} {
			testenv.Must(t, s.watch.Add(client.UID(uid), client.UID(uid+1)))
			first.expect(false, uid, uid+1)
			first.answer(&seqpb.KeyValues{Index: []uint32{uint32(uid), uint32(uid + 1)}, Current: []uint64{1, 1}})
		}
		first.answer(&seqpb.KeyValues{Leaving: true})

		second := <-s.opened
		second.expect(true, 10, 9)
		second.answer(&seqpb.KeyValues{Changes: s.change(6, 2), Position: atIndex(12)})
		second.expect(true, 8, 7)
		first.answer(&seqpb.KeyValues{Index: []uint32{6}, Current: []uint64{1}}) // It was read before that change.
		second.answer(&seqpb.KeyValues{})
		second.expect(true, 5, 4)
		second.answer(&seqpb.KeyValues{})
		second.expect(false, 6)
	})
}

func TestWatchWhoseFirstKeysAreRefusedDuringAMoveReadsTheOthers(t *testing.T) {
	inScript(t, func(s *script, first *scriptedStream) {
		close(first.messages)
		refusing := <-s.opened
		refusing.expect(true, 5, 4)
		denied := seqpb.Code_CODE_UNAUTHORIZED
		refusing.messages <- &seqpb.KeyValues{Failures: []*seqpb.Failure{{Index: 0, Code: denied}, {Index: 1, Code: denied}}}
		(<-s.opened).expect(false, 3, 2)
	})
}

func TestWatchThatNoNodeResumesIsReportedAsUnwatched(t *testing.T) {
	inScript(t, func(s *script, first *scriptedStream) {
		close(first.messages)
		ctx, cancel := context.WithTimeout(s.t.Context(), 3*client.DefaultBudget)
		defer cancel()
		if n, err := s.watch.Next(ctx); len(n.Unwatched) != 6 {
			t.Errorf("got %v, %v", n, err)
		}
	})
}

func TestWatchResumesNoPositionFromBeforeARestore(t *testing.T) {
	for _, moving := range []bool{false, true} {
		inScript(t, func(s *script, first *scriptedStream) {
			first.late.Store(&seqpb.KeyValues{Index: []uint32{0}, Current: []uint64{9}})
			s.restore(func() {
				if moving { // The failure makes the client fetch the routes, so it learns of the restore during the move's back-off.
					first.answer(&seqpb.KeyValues{Leaving: true})
				}
			})
			if values, _ := drain(s.t, s.watch); len(values) > 0 {
				s.t.Errorf("moving %t: the watch reports the earlier values %v", moving, values)
			}
			if first.ctx.Err() == nil {
				s.t.Errorf("moving %t: the earlier stream is still open", moving)
			}
			next := <-s.opened
			for next.ctx.Err() != nil {
				next = <-s.opened
			}
			if q := <-next.requests; q.Resume != nil || q.Resumed {
				s.t.Errorf("moving %t: the restored cluster is asked to resume at %v", moving, q.Resume)
			}
		})
	}
}
