package requestid

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// records returns n entries whose digests are evenly distributed.
func records(n int) []Entry {
	out := make([]Entry, n)
	for i := range out {
		out[i] = Entry{A: (uint64(i) + 1) * 0x9E3779B97F4A7C15, B: 7, First: terms.Seq(i + 1), Count: 1, At: 1_000}
	}
	return out
}

// request returns a request with all chunks of an n-record cache for section 3 at epoch 5. It was
// exported taken ms after the start of simulated time.
func request(n int, taken uint64) *seqpb.TakeWindowRequest {
	taken += uint64(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli())
	q := &seqpb.TakeWindowRequest{ClusterId: "c", FromSession: 1, ToSession: 2}
	parts := split(Export{Since: 900, Entries: records(n)})
	for i, b := range parts {
		q.Parts = append(q.Parts, &seqpb.WindowPart{
			Section: 3, Epoch: 5, Part: uint32(i), Parts: uint32(len(parts)), TakenMs: taken, Window: b,
		})
	}
	return seal(q)
}

func seal(q *seqpb.TakeWindowRequest) *seqpb.TakeWindowRequest {
	for _, p := range q.Parts {
		p.Checksum = checksum(q, p)
	}
	return q
}

func keepChunks(q *seqpb.TakeWindowRequest, parts ...int) *seqpb.TakeWindowRequest {
	all := q.Parts
	q.Parts = nil
	for _, i := range parts {
		q.Parts = append(q.Parts, all[i])
	}
	return q
}

func (s *Stage) must(t *testing.T, q *seqpb.TakeWindowRequest, want seqpb.RefusalCode) {
	t.Helper()
	if got := s.Take(q).GetRefusal().GetCode(); got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestTransferredCacheIsUsedOnlyIfAllChunksArrived(t *testing.T) {
	const three = 2*partEntries + 1
	for name, c := range map[string]struct {
		send []*seqpb.TakeWindowRequest
		at   terms.Epoch
		ok   bool
	}{
		"all at once":              {[]*seqpb.TakeWindowRequest{request(three, 1)}, 5, true},
		"one by one, in any order": {[]*seqpb.TakeWindowRequest{keepChunks(request(three, 1), 2), keepChunks(request(three, 1), 0), keepChunks(request(three, 1), 1)}, 5, true},
		"with copies":              {[]*seqpb.TakeWindowRequest{keepChunks(request(three, 1), 2, 2), keepChunks(request(three, 1), 0, 1, 0)}, 5, true},
		"the first is missing":     {[]*seqpb.TakeWindowRequest{keepChunks(request(three, 1), 1, 2)}, 5, false},
		"the last is missing":      {[]*seqpb.TakeWindowRequest{keepChunks(request(three, 1), 0, 1)}, 5, false},
		"of two takings":           {[]*seqpb.TakeWindowRequest{keepChunks(request(three, 1), 0, 1), keepChunks(request(three, 2), 2)}, 5, false},
		"taken again":              {[]*seqpb.TakeWindowRequest{keepChunks(request(three, 1), 0, 1), request(three, 2), keepChunks(request(three, 1), 2)}, 5, true},
		"at another epoch":         {[]*seqpb.TakeWindowRequest{request(three, 1)}, 6, false},
		"at an epoch before":       {[]*seqpb.TakeWindowRequest{request(three, 1)}, 4, false},
		"never":                    {nil, 5, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			t.Log(name)
			s := NewStage("c", 2, nil, 8)
			for _, q := range c.send {
				s.must(t, q, seqpb.RefusalCode_REFUSAL_NONE)
			}
			e, ok := s.Open(3, c.at)
			if ok != c.ok || ok && (e.Since != 900 || !reflect.DeepEqual(e.Entries, records(three))) {
				t.Fatalf("%d records since %d, %v", len(e.Entries), e.Since, ok)
			}
			if c.at >= 5 && s.Bytes() != 0 {
				t.Errorf("%d bytes are kept", s.Bytes())
			}
			if _, ok := s.Open(3, c.at); ok {
				t.Error("used twice")
			}
		})
	}
}

func TestTransferredCacheKeepsItsAgeIfTheWallClocksDiffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Hour)
		s := NewStage("c", 2, nil, 8)
		s.must(t, request(3, 0), seqpb.RefusalCode_REFUSAL_NONE)
		if e, _ := s.Open(3, 5); e.Since != 900+3_600_000 || e.Entries[2].At != 1000+3_600_000 {
			t.Errorf("got %+v", e)
		}
	})
}

func TestNewOwnerUsesReceivedRequestIDsOnlyIfSectionEpochMatches(t *testing.T) {
	s := NewStage("c", 2, nil, 8)
	s.must(t, request(3, 1), seqpb.RefusalCode_REFUSAL_NONE)
	if _, ok := s.Open(3, 4); ok {
		t.Fatal("used at epoch 4")
	}
	if _, ok := s.Open(3, 5); !ok {
		t.Fatal("not used at epoch 5")
	}
}

func TestReceivedCachesHaveMemoryLimitAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStage("c", 2, nil, 8)
		s.limit = 3 * entryBytes * partEntries
		s.must(t, request(2*partEntries, 1), seqpb.RefusalCode_REFUSAL_NONE)
		full := request(2*partEntries, 1)
		for _, p := range full.Parts {
			p.Section = 4
		}
		s.must(t, seal(full), seqpb.RefusalCode_REFUSAL_BUSY)
		if s.Bytes() > s.limit {
			t.Errorf("%d bytes", s.Bytes())
		}
		time.Sleep(keepFor + time.Second)
		s.must(t, full, seqpb.RefusalCode_REFUSAL_NONE)
		if _, ok := s.Open(3, 5); ok {
			t.Error("used after it expired")
		}
		time.Sleep(keepFor + time.Second)
		if s.Sweep(); s.Bytes() != 0 || len(s.kept) != 0 {
			t.Errorf("%d bytes are left", s.Bytes())
		}
	})
}

func TestRequestIDsOfReleasedSectionsAreEvictedToFitIncomingOnes(t *testing.T) {
	s := NewStage("c", 2, nil, 8)
	s.limit = 3 * entryBytes * partEntries
	s.Keep(7, 2, Export{Since: 900, Entries: records(2 * partEntries)})
	if s.Bytes() == 0 {
		t.Fatal("nothing is kept")
	}
	s.must(t, request(2*partEntries, 1), seqpb.RefusalCode_REFUSAL_NONE)
	if _, ok := s.Open(3, 5); !ok {
		t.Error("what came is not there")
	}
	if s.Bytes() != 0 {
		t.Errorf("%d bytes are left", s.Bytes())
	}
}

func TestInvalidCacheTransferRequestsAreRejected(t *testing.T) {
	for name, c := range map[string]struct {
		change func(q *seqpb.TakeWindowRequest)
		want   seqpb.RefusalCode
	}{
		"another cluster": {func(q *seqpb.TakeWindowRequest) { q.ClusterId = "d" }, seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER},
		"another session": {func(q *seqpb.TakeWindowRequest) { q.ToSession = 3 }, seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED},
		"from nobody":     {func(q *seqpb.TakeWindowRequest) { q.FromSession = 0 }, seqpb.RefusalCode_REFUSAL_INVALID},
		"from itself":     {func(q *seqpb.TakeWindowRequest) { q.FromSession = 2 }, seqpb.RefusalCode_REFUSAL_INVALID},
		"unknown section": {func(q *seqpb.TakeWindowRequest) { q.Parts[0].Section = 8 }, seqpb.RefusalCode_REFUSAL_INVALID},
		"no epoch":        {func(q *seqpb.TakeWindowRequest) { q.Parts[0].Epoch = 0 }, seqpb.RefusalCode_REFUSAL_INVALID},
		"a part beyond":   {func(q *seqpb.TakeWindowRequest) { q.Parts[0].Part = 1 }, seqpb.RefusalCode_REFUSAL_INVALID},
		"too many parts":  {func(q *seqpb.TakeWindowRequest) { q.Parts[0].Parts = partsMax + 1 }, seqpb.RefusalCode_REFUSAL_INVALID},
		"nothing":         {func(q *seqpb.TakeWindowRequest) { q.Parts[0].Window = nil }, seqpb.RefusalCode_REFUSAL_INVALID},
		"no since":        {func(q *seqpb.TakeWindowRequest) { q.Parts[0].Window = Export{}.Append(nil) }, seqpb.RefusalCode_REFUSAL_INVALID},
		"a good and a bad one": {func(q *seqpb.TakeWindowRequest) {
			q.Parts = append(q.Parts, &seqpb.WindowPart{Section: 1, Epoch: 1, Parts: 1, TakenMs: 1})
		}, seqpb.RefusalCode_REFUSAL_INVALID},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewStage("c", 2, nil, 8)
			q := request(3, 1)
			c.change(q)
			s.must(t, seal(q), c.want)
			if s.Bytes() != 0 {
				t.Error("something was kept")
			}
		})
	}
	s := NewStage("c", 2, nil, 8)
	for _, change := range []func(q *seqpb.TakeWindowRequest){
		func(q *seqpb.TakeWindowRequest) { q.FromSession = 7 },
		func(q *seqpb.TakeWindowRequest) { q.Parts[0].Section = 2 },
		func(q *seqpb.TakeWindowRequest) { q.Parts[0].Epoch = 6 },
		func(q *seqpb.TakeWindowRequest) { q.Parts[0].TakenMs++ },
		func(q *seqpb.TakeWindowRequest) { q.Parts[0].Window[3] ^= 4 },
	} {
		q := request(3, 1)
		change(q) // the checksum is deliberately not updated
		s.must(t, q, seqpb.RefusalCode_REFUSAL_INVALID)
	}
}

func FuzzTakeWindow(f *testing.F) {
	b, _ := request(3, 1).Marshal(nil)
	f.Add(b)
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		q := &seqpb.TakeWindowRequest{}
		if q.Unmarshal(b) != nil {
			return
		}
		s := NewStage("c", 2, nil, 8)
		s.Take(q)
		q.ClusterId, q.FromSession, q.ToSession = "c", 1, 2
		q.Parts = slices.DeleteFunc(q.Parts, func(p *seqpb.WindowPart) bool { return p == nil })
		s.Take(seal(q)) // Valid checksums let the fuzzed input reach the decoder.
		for no := range terms.Section(8) {
			s.Open(no, terms.Epoch(1<<62))
		}
		if s.Bytes() != 0 {
			t.Fatalf("%d bytes are left", s.Bytes())
		}
	})
}

// network is a fake connection to one new owner, with injectable delays and errors.
type network struct {
	stage  *Stage
	inject func(call int) error
	slow   time.Duration

	mu     sync.Mutex
	calls  int
	most   int
	opened int
}

func (n *network) dial(string) (PeerConn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.opened++
	return n, nil
}
func (n *network) Close() error { n.mu.Lock(); defer n.mu.Unlock(); n.opened--; return nil }

func (n *network) open() int { n.mu.Lock(); defer n.mu.Unlock(); return n.opened }

func (n *network) TakeWindow(ctx context.Context, q *seqpb.TakeWindowRequest) (*seqpb.TakeWindowReply, error) {
	n.mu.Lock()
	n.calls++
	call := n.calls
	b, _ := q.Marshal(nil)
	n.most = max(n.most, len(b))
	n.mu.Unlock()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(n.slow):
	}
	if n.inject != nil {
		err := n.inject(call)
		if refused, ok := errors.AsType[*refusedError](err); ok {
			return &seqpb.TakeWindowReply{Refusal: refused.r}, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return n.stage.Take(q), nil
}

type refusedError struct{ r *seqpb.Refusal }

func (e *refusedError) Error() string { return e.r.Message }

// carry transfers sections 0 to 3, each with the given number of records, and returns the outcome
// and the duration.
func carry(t *testing.T, n *network, each int) (released []terms.Section, arrived, failed int, took time.Duration) {
	t.Helper()
	a, err := arena.Open(arena.Options{Cluster: "c", Node: "a1", BootID: "b", Region: region.NewHeap("a1", 0)})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close(false)
	table := NewWindow(Options{Arena: a})
	if err := a.Reset(arena.Identity{ClusterID: "c", Session: 1, Incarnation: 1}, 8, terms.DefaultSpaces()); err != nil {
		t.Fatal(err)
	}
	n.stage = NewStage("c", 2, nil, 8)
	now := uint64(time.Now().UnixMilli())
	var items []Item
	var mu sync.Mutex
	delivered := map[terms.SessionID]int{}
	done := make(chan struct{})
	for no := range terms.Section(4) {
		if err := a.OpenSection(no, 4); err != nil {
			t.Fatal(err)
		}
		e := Export{Since: now - 5, Entries: records(each)}
		for i := range e.Entries {
			e.Entries[i].At = now - 2
		}
		if err := table.Import(no, e, now); err != nil || !table.Used(no) {
			t.Fatal(err)
		}
		a.CloseSection(no)
		items = append(items, Item{Section: no, Epoch: 5, To: 2, Addr: "b1:1", Then: func(reached terms.SessionID) {
			mu.Lock()
			defer mu.Unlock()
			if reached != 0 {
				delivered[reached]++
			}
			if released = append(released, no); len(released) == 4 {
				close(done)
			}
		}})
	}
	if table.Used(5) {
		t.Error("section 5 has a window")
	}
	c := NewCarrier(Config{
		ClusterID: "c", Session: 1, Window: table, Dial: n.dial, Logger: testenv.Logger(t),
		Sent: func(x, y int) { arrived, failed = arrived+x, failed+y },
	})
	start := time.Now()
	c.Carry(items)
	<-done
	took = time.Since(start)
	synctest.Wait()
	if delivered[2] != arrived {
		t.Errorf("%d caches arrived, but the deliveries by session are %v", arrived, delivered)
	}
	if o := n.open(); n.inject == nil && n.slow == 0 && o != 1 {
		t.Errorf("%d connections are open", o)
	}
	c.Close()
	if o := n.open(); o != 0 {
		t.Errorf("%d connections are open after the end", o)
	}
	return released, arrived, failed, took
}

func TestLargeCachesAreSentInBoundedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{}
		released, arrived, failed, _ := carry(t, n, partEntries+partEntries/2)
		if len(released) != 4 || arrived != 4 || failed != 0 || n.calls < 4 || n.most > 1<<20 {
			t.Errorf("%d released, %d arrived, %d failed, in %d messages of up to %d bytes", len(released), arrived, failed, n.calls, n.most)
		}
		for no := range terms.Section(4) {
			if e, ok := n.stage.Open(no, 5); !ok || len(e.Entries) != partEntries+partEntries/2 {
				t.Errorf("section %d: %d records, %v", no, len(e.Entries), ok)
			}
		}
	})
}

func TestSmallCachesAreSentInOneMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{}
		if _, arrived, _, _ := carry(t, n, 10); arrived != 4 || n.calls != 1 {
			t.Errorf("%d arrived, in %d messages", arrived, n.calls)
		}
	})
}

func TestHandoverCompletesEvenIfCacheTransferFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{inject: func(call int) error {
			if call > 2 {
				return errors.New("reset")
			}
			return nil
		}}
		released, arrived, failed, _ := carry(t, n, partEntries+partEntries/2)
		whole := 0
		for no := range terms.Section(4) {
			if _, ok := n.stage.Open(no, 5); ok {
				whole++
			}
		}
		if len(released) != 4 || arrived != whole || failed != 4-whole || whole == 0 || whole == 4 {
			t.Errorf("%d released, %d arrived, %d failed, %d came whole, in %d messages", len(released), arrived, failed, whole, n.calls)
		}
	})
}

func TestCacheTransferIsRetriedWhileNewOwnerIsNotReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{inject: func(call int) error {
			if call == 3 {
				return &refusedError{&seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_BUSY}}
			}
			if call < 4 {
				return &refusedError{&seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_NOT_READY}}
			}
			return nil
		}}
		if _, arrived, failed, took := carry(t, n, 10); arrived != 4 || failed != 0 || took < 7*pauseMin/2 || took > 7*pauseMin {
			t.Errorf("%d arrived, %d failed, after %v", arrived, failed, took)
		}
	})
}

func TestCacheTransferIsNotRetriedAfterPermanentRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{inject: func(int) error { return &refusedError{&seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_INVALID}} }}
		if released, _, failed, took := carry(t, n, 10); len(released) != 4 || failed != 4 || took != 0 || n.calls != 1 {
			t.Errorf("%d released, %d failed, after %v and %d calls", len(released), failed, took, n.calls)
		}
	})
}

func TestSlowNewOwnerReceivesAllCaches(t *testing.T) {
	for name, c := range map[string]struct {
		slow time.Duration
		each int
	}{"each message": {60 * time.Millisecond, partEntries + partEntries/2}, "one": {transferTimeout - time.Millisecond, 10}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &network{slow: c.slow}
				if released, arrived, failed, _ := carry(t, n, c.each); len(released) != 4 || arrived != 4 || failed != 0 {
					t.Errorf("%d released, %d arrived, %d failed", len(released), arrived, failed)
				}
			})
		})
	}
}

func TestTimeoutAppliesToWholeTransferNotEachMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{slow: transferTimeout * 3 / 10}
		released, arrived, failed, took := carry(t, n, partEntries+partEntries/2)
		if len(released) != 4 || arrived+failed != 4 || arrived == 0 || failed == 0 || took > transferTimeout {
			t.Errorf("%d released, %d arrived, %d failed, after %v", len(released), arrived, failed, took)
		}
	})
}

func TestTransferToUnresponsiveOwnerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{slow: time.Hour}
		released, arrived, failed, took := carry(t, n, 10)
		if len(released) != 4 || arrived != 0 || failed != 4 || took > transferTimeout+time.Millisecond {
			t.Errorf("%d released, %d arrived, %d failed, after %v", len(released), arrived, failed, took)
		}
	})
}
