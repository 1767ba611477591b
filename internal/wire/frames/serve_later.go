package frames

import (
	"context"
	"runtime"
	"sync"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// moreFollows is the frame argument that marks a partial reply: more replies will follow.
const moreFollows = 1

// IncrementalSeq is like InlineSeq, but sends partial replies as a request's keys become ready.
type IncrementalSeq interface {
	// AllocIncremental fills rep for the keys that it can serve without waiting.
	//
	// If other keys remain, it returns a function that the caller must call exactly once. That
	// function returns immediately, and another goroutine passes the remaining replies to send. The
	// last reply has More set to false, and is sent even after cancellation. rep is then sent only if it
	// has More set.
	AllocIncremental(l *access.Login, req *seqpb.AllocRequest, rep *seqpb.AllocReply, wait func() context.Context,
	) (rest func(send func(*seqpb.AllocReply)) (cancel func()), err error)
	// CurrentIncremental first passes the values of in-memory keys to the callback, as a partial
	// reply. It then waits for the other keys, and returns their values in rep.
	CurrentIncremental(l *access.Login, req *seqpb.CurrentRequest, rep *seqpb.CurrentReply, wait func() context.Context, early func(*seqpb.CurrentReply)) error
}

// laterReplies queues replies that become ready after their handler has returned. It has its own
// lock, so that queuing a reply never waits for a write to a slow client.
type laterReplies struct {
	ready chan struct{}

	mu  sync.Mutex
	out []byte
	// ended lists the calls whose final reply is in the buffer.
	ended []uint64
}

func (l *laterReplies) add(number uint64, rep *seqpb.AllocReply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.out = appendReply(l.out, number, rep, rep.More, nil); !rep.More {
		l.ended = append(l.ended, number)
	}
	notify.Ring(l.ready)
}

func (k *hotCall) answerEarly(rep *seqpb.CurrentReply) {
	c := k.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out = appendReply(c.out, k.number, rep, true, nil)
}

func (k *hotCall) parkLocked() {
	c, number := k.conn, k.number
	if k.allocRep.More {
		c.out = appendReply(c.out, number, &k.allocRep, true, nil)
	}
	cancel := k.rest(func(rep *seqpb.AllocReply) { c.later.add(number, rep) })
	c.cancels[number], k.rest = cancel, nil
	c.parked++
	if c.ctx.Err() != nil {
		cancel()
	}
	if !c.writingLater {
		c.writingLater = true
		c.wg.Go(c.writeLater)
	}
}

// writeLater writes the remaining replies of incremental calls. When the connection ends, it
// cancels those calls and waits for them to finish.
func (c *ServerConn) writeLater() {
	for over := c.ctx.Done(); ; {
		cancel := false
		select {
		case <-c.later.ready:
			runtime.Gosched() // yield, so that other replies can be sent in the same write
		case <-over:
			over, cancel = nil, true
		}
		if !c.flushLater(cancel, over == nil) {
			return
		}
	}
}

// flushLater writes the ready replies, and reports whether writeLater should continue.
func (c *ServerConn) flushLater(cancelAll, over bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.later
	l.mu.Lock()
	c.out = append(c.out, l.out...)
	for _, number := range l.ended {
		delete(c.cancels, number)
	}
	c.running, c.parked = c.running-len(l.ended), c.parked-len(l.ended)
	if l.out, l.ended = l.out[:0], l.ended[:0]; cap(l.out) > 2*flushBytes {
		l.out = nil
	}
	l.mu.Unlock()
	if cancelAll {
		for _, cancel := range c.cancels {
			cancel()
		}
	}
	c.flushLocked()
	c.idleLocked()
	c.writingLater = !over || c.parked > 0
	return c.writingLater
}
