package commitstream

import (
	"io"
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// writeTimeout is how long a client may leave its replies unread.
const writeTimeout = 10 * time.Second

// server is the leader's end of a stream. One goroutine reads and one writes.
type server struct {
	conn net.Conn
	// slots is a semaphore with one token for each batch whose reply has not been written yet.
	slots chan struct{}
	ready chan struct{}

	mu      sync.Mutex
	out     []byte
	replies int
}

// Serve handles a connection until it fails or the stop channel is closed, and then closes it. The
// caller must already have read the Preface. The frames.Reader must read from the same connection
// and enforce the request size limits.
func Serve(conn net.Conn, in *frames.Reader, leader Executor, stop <-chan struct{}) {
	s := &server{conn: conn, slots: make(chan struct{}, InFlightMax), ready: make(chan struct{}, 1)}
	readerDone, writerDone := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(writerDone)
		defer conn.Close()
		s.write(readerDone, stop)
	}()
	if _, err := io.WriteString(conn, Preface); err == nil {
		s.read(in, leader, writerDone)
	}
	in.Done()
	close(readerDone)
	<-writerDone
}

func (s *server) read(in *frames.Reader, leader Executor, writerDone <-chan struct{}) {
	for {
		h, body, err := in.Next()
		q := new(seqpb.ExecuteRequest)
		if err != nil || h.Kind != frames.Alloc || q.Unmarshal(body) != nil {
			return
		}
		select {
		case s.slots <- struct{}{}:
		case <-writerDone:
			return
		}
		leader.StartExecute(q, func(rep *seqpb.ExecuteReply, err error) { s.reply(h.Number, rep, err) })
	}
}

func (s *server) reply(number uint64, rep *seqpb.ExecuteReply, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out, at := s.out, len(s.out)
	if err == nil {
		out, err = appendMessage(out, frames.Reply, number, rep)
	}
	if err != nil {
		out = append(frames.Begin(s.out, frames.Status, 0, number), err.Error()...)
		frames.Finish(out, at)
	}
	s.out, s.replies = out, s.replies+1
	notify.Ring(s.ready)
}

func (s *server) write(readerDone, stop <-chan struct{}) {
	var out []byte
	for {
		select {
		case <-s.ready:
		case <-readerDone:
			return
		case <-stop:
			return
		}
		runtime.Gosched() // Yield, so that other replies from the same Raft commit are sent in the same write.
		s.mu.Lock()
		replies := s.replies
		out, s.out, s.replies = s.out, out[:0], 0
		s.mu.Unlock()
		if replies == 0 {
			continue
		}
		_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := s.conn.Write(out); err != nil {
			return
		}
		for range replies {
			<-s.slots
		}
	}
}
