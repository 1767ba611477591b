package allocsvr

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// storeReads counts a node's reads from the stores, and can make those with gaps fail.
type storeReads struct {
	requests, keys, gapsRequests atomic.Int64
	failWithGaps, callersWaiting atomic.Bool
	// beforeReply runs once, when the stores have answered a read.
	beforeReply atomic.Pointer[func()]
}

type countedConn struct {
	storelink.StoreConn
	*storeReads
}

func (s *storeReads) count(c *Config) {
	dial := c.Dial
	c.Dial = func(addr string) (storelink.StoreConn, error) {
		conn, err := dial(addr)
		return countedConn{conn, s}, err
	}
}

func (c countedConn) Read(ctx context.Context, q *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	c.requests.Add(1)
	c.keys.Add(int64(len(q.Keys)))
	if q.WithGaps && c.failWithGaps.Load() {
		return nil, errors.New("the connection broke")
	}
	rep, err := c.StoreConn.Read(ctx, q)
	if f := c.beforeReply.Swap(nil); f != nil {
		(*f)()
	}
	if err == nil {
		rep.CallersWaiting = c.callersWaiting.Load()
	}
	return rep, err
}

func (c countedConn) ReadGaps(ctx context.Context, q *seqpb.ReadGapsRequest) (*seqpb.ReadGapsReply, error) {
	c.gapsRequests.Add(1)
	return c.StoreConn.ReadGaps(ctx, q)
}

func (s *storeReads) want(t *testing.T, requestsMax, keys, gapsRequests int64) {
	t.Helper()
	if r, k, g := s.requests.Swap(0), s.keys.Swap(0), s.gapsRequests.Swap(0); r > requestsMax || k != keys || g != gapsRequests {
		t.Errorf("%d reads of %d keys, and %d of gaps; want at most %d of %d, and %d", r, k, g, requestsMax, keys, gapsRequests)
	}
}

// bootWithGaps gives the uids 1 and 2 the gap 1..50. Uid 1 then issues 5 numbers, and is in memory.
func bootWithGaps(r *rig, reads *storeReads, change ...func(*Config)) *node {
	a := r.boot("a1", append(change, reads.count)...)
	a.AdvanceEach(r.t.Context(), []issue.Advance{{Key: uid(1), To: 50}, {Key: uid(2), To: 50}}, time.Second)
	a.take(r.t, uid(1), 5)
	return a
}

func (n *node) wantDiff(t *testing.T, uids, last []uint64, want string) {
	t.Helper()
	rep, err := n.Current(t.Context(), &seqpb.CurrentRequest{Uids: uids, Last: last})
	if got := fmt.Sprint(rep.GetCurrent(), rep.GetInHoles()); err != nil || len(rep.Failures) > 0 || got != want {
		t.Errorf("uids %v after %v: got %s, %v, %v; want %s", uids, last, got, rep.GetFailures(), err, want)
	}
}

func TestDiffReadsEachKeyFromTheStoresAtMostOnce(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		reads := &storeReads{}
		a := bootWithGaps(r, reads)
		a.wantDiff(r.t, []uint64{1, 1}, []uint64{55, 60}, "[55 55] [0 0]")
		reads.want(r.t, 0, 0, 0)
		a.wantDiff(r.t, []uint64{1, 1}, []uint64{10, 52}, "[55 55] [40 0]")
		reads.want(r.t, 1, 2, 0)
		a.wantDiff(r.t, []uint64{2, 2, 3}, []uint64{0, 49, 0}, "[50 50 0] [50 1 0]")
		reads.want(r.t, 1, 3, 0)

		var devices sync.WaitGroup
		for range 200 {
			devices.Go(func() { a.wantDiff(r.t, []uint64{1, 2}, []uint64{0, 20}, "[55 50] [50 30]") })
		}
		devices.Wait()
		reads.want(r.t, 10, 400, 0)

		if _, err := a.Current(r.t.Context(), &seqpb.CurrentRequest{Uids: []uint64{1, 2}, Last: []uint64{0}}); failureOf(err).Code != seqpb.Code_CODE_INVALID_ARGUMENT {
			r.t.Errorf("one position for two keys: %v", err)
		}
	})
}

func TestRepeatedDiffNeedsNoStoreUntilTheKeyPassesAGap(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		reads := &storeReads{}
		a := bootWithGaps(r, reads)
		a.wantDiff(r.t, []uint64{1}, []uint64{50}, "[55] [0]")
		reads.want(r.t, 1, 1, 0)

		a.take(r.t, uid(1), 2)
		a.net.Cut(true) // as during an election
		a.wantDiff(r.t, []uint64{1, 1}, []uint64{50, 56}, "[57 57] [0 0]")
		reads.want(r.t, 0, 0, 0)
		a.net.Cut(false)
		a.wantDiff(r.t, []uint64{1, 1}, []uint64{49, 50}, "[57 57] [1 0]")
		reads.want(r.t, 1, 1, 0)

		a.advance(r.t, issue.Advance{Key: uid(1), To: 70})
		a.take(r.t, uid(1), 1)
		a.wantDiff(r.t, []uint64{1}, []uint64{57}, "[71] [13]")
	})
}

func TestDiffForgetsAReadThatAnAdvanceHasOvertaken(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		reads := &storeReads{}
		a := bootWithGaps(r, reads)
		reads.beforeReply.Store(new(func() {
			a.advance(r.t, issue.Advance{Key: uid(1), To: 70})
			a.take(r.t, uid(1), 1)
		}))
		a.wantDiff(r.t, []uint64{1}, []uint64{50}, "[55] [0]")
		a.wantDiff(r.t, []uint64{1}, []uint64{55}, "[71] [15]")
	})
}

func TestDiffCountsAGapThatAKeyPassedDuringItsRead(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		reads := &storeReads{}
		a := bootWithGaps(r, reads)
		reads.beforeReply.Store(new(func() {
			a.advance(r.t, issue.Advance{Key: uid(3), To: 70})
			a.take(r.t, uid(3), 1)
		}))
		a.wantDiff(r.t, []uint64{3}, []uint64{0}, "[71] [70]")
	})
}

func TestDiffAsksAgainForGapsThatDidNotComeWithTheValues(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		reads := &storeReads{}
		a := bootWithGaps(r, reads)
		reads.failWithGaps.Store(true)
		a.wantDiff(r.t, []uint64{1}, []uint64{10}, "[55] [-1]")
		reads.want(r.t, 1, 1, 0)
		rep, err := dispatch.New(a.PipelineConfig()).Sync().Diff(r.t.Context(), &seqpb.DiffRequest{Uids: []uint64{1}, Last: []uint64{10}})
		testenv.Must(r.t, err)
		if d := rep.Differences; d[0].InHoles != 40 {
			r.t.Errorf("got %v", d)
		}
		reads.want(r.t, 1, 1, 1)
	})
}

func TestDiffOfAWarmKeyLeavesOutTheGapsIfTheStoresAreSilent(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		a := bootWithGaps(r, &storeReads{})
		a.net.Cut(true)
		rep, err := a.Current(r.t.Context(), &seqpb.CurrentRequest{Uids: []uint64{1}, Last: []uint64{10}, TimeoutMs: 100})
		if got := fmt.Sprint(rep.GetCurrent(), rep.GetInHoles()); err != nil || got != "[55] [-1]" {
			r.t.Errorf("got %s, %v", got, err)
		}
	})
}

func TestDiffBehindABacklogIsRefusedAsBusy(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		reads := &storeReads{}
		reads.callersWaiting.Store(true)
		a := bootWithGaps(r, reads)
		a.wantDiff(r.t, []uint64{1}, []uint64{0}, "[55] [50]")
		q := &seqpb.CurrentRequest{TimeoutMs: 20}
		for range 4000 {
			q.Uids, q.Last = append(q.Uids, 1), append(q.Last, 0)
		}
		rep, err := a.Current(r.t.Context(), q)
		if err != nil || len(rep.Failures) == 0 || rep.Failures[0].Code != seqpb.Code_CODE_BUSY {
			r.t.Errorf("%d failures, %v", len(rep.GetFailures()), err)
		}
	})
}

func TestStormOfReadsLeavesRoomForAllocations(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		a := r.boot("a1", func(c *Config) { c.MaxInFlight = 8 })
		a.net.SetDelay(20 * time.Millisecond)
		var readers sync.WaitGroup
		for range 20 {
			readers.Go(func() { a.currentOne(r.t.Context(), uid(1)) })
		}
		time.Sleep(time.Millisecond)
		a.wantNext(r.t, uid(2), 1)
		readers.Wait()
	})
}
