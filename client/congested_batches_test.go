package client_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// slowNode answers allocations after 50 ms.
type slowNode struct {
	frames.Transport
	frames.Conn
	congested *atomic.Bool
	requests  *atomic.Int64
}

func (s slowNode) over(t frames.Transport) frames.Transport {
	s.Transport = t
	return s
}

func (s slowNode) Dial(addr string, cluster func() string) (frames.Conn, error) {
	var err error
	s.Conn, err = s.Transport.Dial(addr, cluster)
	return s, err
}

func (s slowNode) StartAlloc(deadline time.Time, q *seqpb.AllocRequest, told func(*seqpb.AllocReply, error)) frames.Started {
	s.requests.Add(1)
	return s.Conn.StartAlloc(deadline, q, func(rep *seqpb.AllocReply, err error) {
		if err == nil {
			rep.Congested = s.congested.Load()
		}
		time.AfterFunc(50*time.Millisecond, func() { told(rep, err) })
	})
}

func TestCongestedNodeGetsOneSmallBatchAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, 1)
		node := slowNode{congested: new(atomic.Bool), requests: new(atomic.Int64)}
		c := cluster.Client(t, client.WrapTransport(node.over), client.WithInFlight(4))
		var calls sync.WaitGroup
		defer calls.Wait()
		for _, phase := range []struct {
			congested      bool
			callsPerSecond int
			timeout        time.Duration
			least, most    int64
		}{
			{false, 500, time.Second, 60, 100},
			{true, 500, time.Second, 15, 25},
			{true, 500, 120 * time.Millisecond, 50, 100}, // These calls have no time to wait.
			{true, 4000, time.Second, 60, 100},           // These batches are not small.
			{false, 500, time.Second, 60, 100},
		} {
			node.congested.Store(phase.congested)
			for range phase.callsPerSecond {
				calls.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), phase.timeout)
					defer cancel()
					succeeds(c.Alloc(ctx, client.UID(1)))(t)
				})
				time.Sleep(time.Second / time.Duration(phase.callsPerSecond))
			}
			if n := node.requests.Swap(0); n < phase.least || n > phase.most {
				t.Errorf("%+v: %d requests in a second", phase, n)
			}
		}
	})
}
