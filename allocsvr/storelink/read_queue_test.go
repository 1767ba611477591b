package storelink

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const roundTrip = 5 * time.Millisecond

// readStore answers that each uid's counter is the uid, and that every seventh uid has a gap.
type readStore struct {
	mu             sync.Mutex
	sizes          []int
	lose           int // how many requests get no reply
	callersWaiting bool
}

func (s *readStore) send(ctx context.Context, kind ReadKind, keys []terms.Key) (*seqpb.ReadReply, error) {
	s.mu.Lock()
	s.sizes = append(s.sizes, len(keys))
	delay := roundTrip
	if s.lose > 0 {
		s.lose, delay = s.lose-1, time.Hour
	}
	s.mu.Unlock()
	if !notify.Pause(ctx, delay) {
		return nil, ctx.Err()
	}
	rep := &seqpb.ReadReply{CallersWaiting: s.callersWaiting}
	for i, k := range keys {
		rep.Value = append(rep.Value, k.Hi)
		if kind.WithGaps && k.Hi%7 == 0 {
			rep.Gaps = append(rep.Gaps, &seqpb.Gap{Index: uint32(i), To: k.Hi})
		}
	}
	return rep, nil
}

func readUIDs(t *testing.T, q *ReadQueue, timeout time.Duration, kind ReadKind, first, count int) error {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	keys := make([]terms.Key, count)
	for i := range keys {
		keys[i].Hi = uint64(first + i)
	}
	results, err := q.Read(ctx, kind, keys)
	for i, r := range results {
		hasGap := len(r.Gaps) == 1 && r.Gaps[0].To == keys[i].Hi
		if uint64(r.Value) != keys[i].Hi || hasGap != (kind.WithGaps && keys[i].Hi%7 == 0) {
			t.Errorf("uid %d: %+v", keys[i].Hi, r)
		}
	}
	return err
}

func inReadBubble(t *testing.T, s *readStore, test func(*testing.T, *ReadQueue)) {
	synctest.Test(t, func(t *testing.T) {
		q := NewReadQueue(s.send)
		defer q.Close()
		test(t, q)
	})
}

func TestConcurrentReadsShareRequests(t *testing.T) {
	s := &readStore{}
	inReadBubble(t, s, func(t *testing.T, q *ReadQueue) {
		var readers sync.WaitGroup
		for i := range 300 {
			readers.Go(func() {
				if err := readUIDs(t, q, time.Second, ReadKind{WithGaps: i%2 == 0}, i*50, 50); err != nil {
					t.Error(err)
				}
			})
		}
		readers.Wait()
		if len(s.sizes) > 6 || slices.Max(s.sizes) > admission.PieceKeys {
			t.Errorf("15,000 keys took requests of %v", s.sizes)
		}
	})
}

func TestReadsGiveWayToAllocations(t *testing.T) {
	s := &readStore{callersWaiting: true}
	inReadBubble(t, s, func(t *testing.T, q *ReadQueue) {
		testenv.Must(t, readUIDs(t, q, time.Second, ReadKind{}, 0, 1))
		began := time.Now()
		testenv.Must(t, readUIDs(t, q, time.Second, ReadKind{}, 0, 1))
		if took := time.Since(began); took != roundTrip {
			t.Errorf("a lone read took %v", took)
		}
		testenv.Must(t, readUIDs(t, q, time.Second, ReadKind{}, 0, 10*admission.BusyKeys))
		if took := time.Since(began); slices.Max(s.sizes) > admission.BusyKeys || took < 30*roundTrip {
			t.Errorf("a large read took %v, in requests of %v", took, s.sizes)
		}
		if err := readUIDs(t, q, 10*roundTrip, ReadKind{}, 0, 10*admission.BusyKeys); !errors.Is(err, ErrReadBacklog) {
			t.Errorf("a read behind a backlog: %v", err)
		}
		sent := len(s.sizes)
		time.Sleep(time.Second)
		if len(s.sizes) != sent {
			t.Errorf("%d requests were sent for an abandoned read", len(s.sizes)-sent)
		}
	})
}

func TestLostRepliesHoldNoSenderAfterTheirCallersLeft(t *testing.T) {
	inReadBubble(t, &readStore{lose: 2}, func(t *testing.T, q *ReadQueue) {
		for range 2 {
			if err := readUIDs(t, q, time.Second, ReadKind{}, 0, 1); err == nil || errors.Is(err, ErrReadBacklog) {
				t.Errorf("a read without a reply: %v", err)
			}
		}
		testenv.Must(t, readUIDs(t, q, time.Second, ReadKind{}, 0, 1))
	})
}

func TestOneSlowReplyDelaysOtherReadsLittle(t *testing.T) {
	inReadBubble(t, &readStore{lose: 1}, func(t *testing.T, q *ReadQueue) {
		go readUIDs(t, q, time.Minute, ReadKind{}, 0, 1)
		synctest.Wait()
		for range 2 {
			testenv.Must(t, readUIDs(t, q, 2*(lateAfter+roundTrip), ReadKind{}, 0, 1))
		}
	})
}

func TestCloseEndsReads(t *testing.T) {
	inReadBubble(t, &readStore{lose: 2}, func(t *testing.T, q *ReadQueue) {
		var readers sync.WaitGroup
		for range 3 {
			readers.Go(func() {
				if err := readUIDs(t, q, time.Minute, ReadKind{}, 0, 1); !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		q.Close()
		readers.Wait()
	})
}
