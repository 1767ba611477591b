package storesvr

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// idleSubscriber is a client's route stream.
type idleSubscriber struct {
	seqpb.Seq_WatchRoutesServer
	ctx context.Context
}

func (s idleSubscriber) Context() context.Context   { return s.ctx }
func (idleSubscriber) Send(*seqpb.RouteTable) error { return nil }

// helloSession is the session stream of an AllocSvr that leaves after the first answer.
type helloSession struct {
	seqpb.Store_SessionServer
	ctx    context.Context
	leave  context.CancelFunc
	hello  atomic.Pointer[seqpb.Hello]
	answer atomic.Pointer[seqpb.SessionDown]
}

func (s *helloSession) Context() context.Context { return s.ctx }

func (s *helloSession) Send(m *seqpb.SessionDown) error {
	s.answer.CompareAndSwap(nil, m)
	s.leave()
	return nil
}

func (s *helloSession) Recv() (*seqpb.SessionUp, error) {
	if hello := s.hello.Swap(nil); hello != nil {
		return &seqpb.SessionUp{Hello: hello}, nil
	}
	<-s.ctx.Done()
	return nil, s.ctx.Err()
}

func TestClientsThatWaitAtAStoreLeaveRoomForAnAllocSvr(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		n := g.leader()
		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer cancel()
		for range 5000 {
			clients.Go(func() { _ = n.Leader().Routes().WatchRoutes(&seqpb.RoutesRequest{}, idleSubscriber{ctx: ctx}) })
		}
		synctest.Wait()
		session := &helloSession{ctx: ctx, leave: cancel}
		session.hello.Store(&seqpb.Hello{Protocol: 1, MaxVersion: state.MaxVersion, Cluster: n.cfg.Cluster, Node: "a1", Addr: "a1:7100"})
		_ = n.Leader().Session(session)
		if answer := session.answer.Load(); answer.GetWelcome() == nil {
			t.Errorf("the AllocSvr gets %v", answer)
		}
	})
}
