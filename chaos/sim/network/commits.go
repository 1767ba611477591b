package network

import (
	"context"
	"encoding/binary"
	"sync"

	"github.com/seqsvr/seqsvr/internal/wire/commitstream"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const commitMethod = "Commit"

// commitReply names its batch by its position in the stream, because the leader may answer out of
// order.
type commitReply struct {
	batch uint64
	reply *seqpb.ExecuteReply
}

func (r *commitReply) Marshal(b []byte) ([]byte, error) {
	return r.reply.Marshal(binary.AppendUvarint(b, r.batch))
}

func (r *commitReply) Unmarshal(b []byte) error {
	batch, size := binary.Uvarint(b)
	r.batch, r.reply = batch, new(seqpb.ExecuteReply)
	return r.reply.Unmarshal(b[size:])
}

type (
	commitClient = clientSide[seqpb.ExecuteRequest, commitReply, *seqpb.ExecuteRequest, *commitReply]
	commitServer = serverSide[seqpb.ExecuteRequest, commitReply, *seqpb.ExecuteRequest, *commitReply]
	commitDone   = func(*seqpb.ExecuteReply, error)
)

// commitStream is an AllocSvr's end of a stream of batches. It connects for the first batch, and
// never reconnects.
type commitStream struct {
	connect func() (*commitClient, error)
	cancel  context.CancelFunc

	mu      sync.Mutex
	err     error
	sent    uint64
	pending map[uint64]commitDone
}

// CommitStream returns a new stream of batches to the store.
func (c StoreConn) CommitStream() commitstream.Stream {
	ctx, cancel := context.WithCancel(c.From.ctx)
	s := &commitStream{cancel: cancel, pending: map[uint64]commitDone{}}
	s.connect = sync.OnceValues(func() (*commitClient, error) {
		client, err := open(Conn(c), ctx, commitMethod, commitHandler)
		if err != nil {
			return nil, err
		}
		client.s.up.late = c.executeLate
		if !c.net.spawn(func() { s.receive(client) }) {
			return nil, ErrReset
		}
		return client, nil
	})
	return s
}

// executeLate gives the store a batch whose reply nobody awaits. The fence must reject it if it is outdated.
func (c StoreConn) executeLate(q *seqpb.ExecuteRequest) {
	p := c.net.enter(c.addr)
	if p == nil {
		return
	}
	defer p.Handlers.Done()
	if leader, ok := service[commitstream.Executor](p); ok {
		leader.StartExecute(q, func(*seqpb.ExecuteReply, error) {})
	}
}

func (s *commitStream) StartExecute(q *seqpb.ExecuteRequest, done commitDone) {
	client, err := s.connect()
	if err == nil {
		err = s.expect(done)
	}
	if err != nil {
		done(nil, err)
		return
	}
	_ = client.Send(q) // if the stream has broken, receive fails the batch
}

// expect registers the next batch, unless the stream has failed.
func (s *commitStream) expect(done commitDone) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.pending[s.sent] = done
		s.sent++
	}
	return s.err
}

func (s *commitStream) receive(client *commitClient) {
	for {
		r, err := client.Recv()
		if err != nil {
			s.fail(err)
			return
		}
		s.mu.Lock()
		done := s.pending[r.batch]
		delete(s.pending, r.batch)
		s.mu.Unlock()
		done(r.reply, nil)
	}
}

func (s *commitStream) fail(err error) {
	s.mu.Lock()
	pending := s.pending
	s.err, s.pending = err, nil
	s.mu.Unlock()
	for _, done := range pending {
		done(nil, err)
	}
}

func (s *commitStream) Close() error {
	s.cancel()
	return nil
}

func commitHandler(p *Process) func(*commitServer) error {
	leader, ok := service[commitstream.Executor](p)
	if !ok {
		return nil
	}
	return func(stream *commitServer) error {
		for batch := uint64(0); ; batch++ {
			q, err := stream.Recv()
			if err != nil {
				return err
			}
			leader.StartExecute(q, func(reply *seqpb.ExecuteReply, err error) {
				if err != nil {
					stream.s.down.finish(err) // an AllocSvr closes its stream at the first error anyway
					return
				}
				request := &Message{From: stream.s.up.from, To: p.Host, Method: commitMethod, Body: q}
				_ = stream.s.down.answer(request, &commitReply{batch, reply}) // the AllocSvr notices a broken stream itself
			})
		}
	}
}
