package redis

import (
	"github.com/tidwall/redcon"

	"github.com/seqsvr/seqsvr/internal/dispatch"
)

// turn is what one connection at a time needs while its commands are carried out.
// A loop has one for all of its connections; one that has to wait takes it along.
type turn struct {
	// w has the replies that are not sent.
	w    replies
	args [][]byte
	// op is the operation of the current command; nil if it has none.
	op *dispatch.Operation
	// req is reused by all commands that arrived together; nil before the first.
	req *dispatch.Request
	// batching is the operation of the unanswered commands in req; nil for none. Consecutive
	// increments, or reads of one key each, run together, so that they also wait together.
	batching *dispatch.Operation
	// waits is what has to be done on a goroutine that may wait.
	waits func(*client)
}

// batchMax is how many commands run together.
const batchMax = 128

// begin starts a request. The previous one must have been recorded.
func (c *client) begin(op *dispatch.Operation) *dispatch.Request {
	t := c.t
	if t.req == nil {
		t.req = c.s.cfg.Pipeline.Begin(op, dispatch.Caller{Protocol: dispatch.Redis, Login: c.who, Context: c.s.ctx})
	} else {
		t.req.Next(op, c.who)
	}
	t.req.Timeout = c.s.cfg.CallTimeout
	return t.req
}

// endRequests is called when the replies are ready to be sent.
func (t *turn) endRequests() {
	if t.req != nil {
		t.req.End(nil)
		t.req, t.batching = nil, nil
	}
}

// clear makes the turn ready for another connection. What one of them made
// uncommonly large is dropped.
func (t *turn) clear() {
	t.endRequests()
	t.waits = nil
	if cap(t.args) > 2*batchMax {
		t.args = nil
	}
	if t.w.b = t.w.b[:0]; cap(t.w.b) > 4*unsentMax {
		t.w.b = nil
	}
}

// replies are written one behind the other.
type replies struct{ b []byte }

func (r *replies) simple(s string) { r.b = redcon.AppendString(r.b, s) }

func (r *replies) error(s string) { r.b = redcon.AppendError(r.b, s) }

func (r *replies) int(n int64) { r.b = redcon.AppendInt(r.b, n) }

func (r *replies) array(n int) { r.b = redcon.AppendArray(r.b, n) }

func (r *replies) bulk(b []byte) { r.b = redcon.AppendBulk(r.b, b) }

func (r *replies) text(s string) { r.b = redcon.AppendBulkString(r.b, s) }

func (r *replies) pair(k, v string) {
	r.text(k)
	r.text(v)
}

func (r *replies) raw(s string) { r.b = append(r.b, s...) }

func (r *replies) null() { r.b = redcon.AppendNull(r.b) }

// batch adds an increment by n, or a read, to the batch of its neighbours.
func (c *client) batch(op *dispatch.Operation, in scope, text []byte, n uint32) verdict {
	t := c.t
	counter, err := c.counter(in, text)
	if err != nil || t.batching != op {
		if !c.settle() {
			return redo
		}
		r := c.begin(op)
		if err != nil {
			return c.failRequest(err)
		}
		r.Independent, t.batching = true, op
	}
	c.addCounter(in, text, &counter).N = n
	if len(t.req.Items) == batchMax {
		return c.settled()
	}
	return done
}

// settle runs the batched commands and writes their replies. It comes
// before whatever else is written to the connection. false: some have to wait.
func (c *client) settle() bool {
	switch {
	case c.t.batching == nil:
	case c.t.req.TryRun():
		c.answerBatch()
	default:
		c.t.waits = (*client).awaitBatch
		return false
	}
	return true
}

func (c *client) awaitBatch() {
	_ = c.t.req.Run() // each item has its own error
	if c.t.batching == dispatch.Current {
		keepReadOrder(c.t.req.Items)
	}
	c.answerBatch()
}

// keepReadOrder keeps a read that had to wait from overtaking a later read of the same key.
func keepReadOrder(items []dispatch.Item) {
	for i := range items {
		for j := range i {
			if earlier, it := &items[j], &items[i]; earlier.Key == it.Key && earlier.Err == nil && earlier.Value > it.Value {
				it.Value, it.Presence = earlier.Value, earlier.Presence
			}
		}
	}
}

func (c *client) answerBatch() {
	r := c.t.req
	for i := range r.Items {
		switch it := &r.Items[i]; {
		case it.Err != nil:
			c.fail(it.Err)
		case c.t.batching == dispatch.Current:
			c.value(it.Value, it.Exists())
		default:
			c.t.w.int(int64(it.Value))
		}
	}
	r.Record(nil)
	c.t.batching = nil
}

// await does the waiting, on a goroutine that may.
func (c *client) await() {
	c.t.waits(c)
	c.t.waits = nil
}
