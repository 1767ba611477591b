package client_test

import (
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

// storeBound answers a read as a node that needs the stores for all keys: an empty partial reply comes at
// once, and the rest later. The uids from slowUID on take a second.
type storeBound struct {
	frames.Transport
	frames.Conn
	requests *atomic.Int64
}

const slowUID = 1000

func (s storeBound) Dial(addr string, cluster func() string) (frames.Conn, error) {
	var err error
	s.Conn, err = s.Transport.Dial(addr, cluster)
	return s, err
}

func (s storeBound) StartCurrent(deadline time.Time, q *seqpb.CurrentRequest, told func(*seqpb.CurrentReply, error)) frames.Started {
	s.requests.Add(1)
	delay := time.Millisecond
	if q.Uids[0] >= slowUID {
		delay = time.Second
	}
	return s.Conn.StartCurrent(deadline, q, func(rep *seqpb.CurrentReply, err error) {
		told(&seqpb.CurrentReply{More: true}, nil)
		time.AfterFunc(delay, func() { told(rep, err) })
	})
}

func TestDiffsShareRequestsButDoNotWaitLongForSlowOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, requests := clienttest.Start(t, 1), new(atomic.Int64)
		c := cluster.Client(t, client.WrapTransport(func(inner frames.Transport) frames.Transport {
			return storeBound{Transport: inner, requests: requests}
		}))
		diff := func(uid uint64) {
			if _, err := c.Diff(t.Context(), []client.Mark{{Key: client.UID(uid)}}); err != nil {
				t.Error(err)
			}
		}
		var devices sync.WaitGroup
		for uid := range uint64(100) {
			devices.Go(func() { diff(uid) })
			time.Sleep(25 * time.Microsecond)
		}
		devices.Wait()
		if n := requests.Load(); n > 5 {
			t.Errorf("100 calls within three round trips took %d requests", n)
		}

		for uid := range uint64(2 * client.DefaultInFlight) {
			devices.Go(func() { diff(slowUID + uid) })
			time.Sleep(25 * time.Millisecond)
		}
		began := time.Now()
		diff(1)
		if took := time.Since(began); took > 25*time.Millisecond {
			t.Errorf("a call behind slow ones took %v", took)
		}
		devices.Wait()
	})
}
