package rpc

import (
	"context"
	"net"
	"time"

	"github.com/seqsvr/seqsvr/internal/wire/commitstream"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// CommitStream returns a new stream of batches, which connects lazily.
func (c *StoreConn) CommitStream() commitstream.Stream {
	return commitstream.Open(func() (net.Conn, error) {
		conn, err := c.conns.relay.Dial(c.addr, connectTimeout)
		if err != nil {
			return nil, err
		}
		return c.conns.secure(tcp.WithRawIO(conn), c.addr, connectTimeout)
	})
}

// serveCommits returns the handler for streams on which AllocSvrs send write batches to the leader.
// It admits the same callers as the Store service. Each batch carries its cluster and session IDs.
func (s *Server) serveCommits(leader commitstream.Executor, lim *limits) func(context.Context, *guestConn, *time.Timer, func()) {
	return func(ctx context.Context, c *guestConn, slow *time.Timer, activate func()) {
		if s.requireNode(ctx, "Store") != nil {
			return
		}
		slow.Stop()
		activate()
		c.watch = func([]byte) error {
			c.guest.Active()
			return nil
		}
		in := &frames.Reader{Src: c, Max: lim.maxMessage, Reserve: lim.reserve, Release: lim.release}
		commitstream.Serve(c, in, leader, s.trans.stopped)
	}
}
