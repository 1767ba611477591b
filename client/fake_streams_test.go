package client_test

import (
	"context"
	"io"

	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func (f *fakeConn) WatchRoutes(ctx context.Context, req *seqpb.RoutesRequest) (frames.RouteStream, error) {
	if err := f.arrive(ctx); err != nil {
		return nil, err
	}
	f.n.c.change(func() { f.n.watches++ })
	return openStream(ctx, f.n, func(s *fakeStream[seqpb.RouteTable]) error { return f.n.WatchRoutes(req, s) }), nil
}

func (f *fakeConn) WatchKeys(ctx context.Context, req *seqpb.WatchKeysRequest) (frames.KeyStream, error) {
	if err := f.arrive(ctx); err != nil {
		return nil, err
	}
	var err error
	f.n.c.change(func() {
		f.n.keyWatches++
		if f.n.refuse != nil {
			err = f.n.refuse(texts(req.Uids, req.Names))
		}
		if err == nil {
			f.n.keysOpen++
		}
	})
	if err != nil {
		return nil, err
	}
	edits := make(chan *seqpb.WatchKeysRequest, 1)
	s := openStream(ctx, f.n, func(s *fakeStream[seqpb.KeyValues]) error {
		return f.n.WatchKeys(req, keysServer{s, edits})
	})
	s.closed = func() { f.n.keysOpen-- }
	return keysClient{s, edits}, nil
}

// keysClient and keysServer are the two ends of a watch.
type keysClient struct {
	*fakeStream[seqpb.KeyValues]
	edits chan *seqpb.WatchKeysRequest
}

type keysServer keysClient

func (c keysClient) Send(edit *seqpb.WatchKeysRequest) error {
	c.edits <- edit
	return nil
}

func (s keysServer) Recv() (*seqpb.WatchKeysRequest, error) {
	select {
	case edit := <-s.edits:
		return edit, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// fakeStream implements both the client side and the server side of a subscription.
type fakeStream[M any] struct {
	n      *fakeNode
	ctx    context.Context
	end    context.CancelCauseFunc
	in     chan *M
	begun  bool
	over   chan struct{} // closed when the stream has ended and err is set
	err    error
	closed func()
}

func openStream[M any](ctx context.Context, n *fakeNode, serve func(*fakeStream[M]) error) *fakeStream[M] {
	s := &fakeStream[M]{n: n, in: make(chan *M), over: make(chan struct{}), closed: func() {}}
	s.ctx, s.end = context.WithCancelCause(ctx)
	n.c.change(func() { n.streams[&s.end] = struct{}{} })
	go func() {
		defer close(s.over)
		if s.err = serve(s); s.ctx.Err() != nil {
			s.err = context.Cause(s.ctx)
		} else if s.err == nil {
			s.err = io.EOF
		}
	}()
	return s
}

func (s *fakeStream[M]) Context() context.Context { return s.ctx }

func (s *fakeStream[M]) Send(m *M) error {
	var stuck chan struct{}
	silent := false
	s.n.c.change(func() { stuck, silent = s.n.stuck, s.n.silent })
	if silent && s.begun {
		<-s.ctx.Done()
	}
	if err := await(s.ctx, stuck); err != nil {
		return err
	}
	s.begun = true
	select {
	case s.in <- m:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func (s *fakeStream[M]) Recv() (*M, error) {
	select {
	case m := <-s.in:
		return m, nil
	case <-s.over:
		return nil, s.err
	}
}

func (s *fakeStream[M]) Close() error {
	s.end(context.Canceled)
	<-s.over
	s.n.c.change(func() {
		delete(s.n.streams, &s.end)
		s.closed()
	})
	return nil
}

func (c *fakeCluster) watches(addr string) (n int) {
	c.change(func() { n = c.nodes[addr].keyWatches })
	return n
}
