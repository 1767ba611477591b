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
	// batching: req holds allocations that have not been answered. Consecutive ones run
	// together, so that they also wait together.
	batching bool
	// waits is what has to be done on a goroutine that may wait.
	waits func(*client)
}

// batchMax is how many allocations run together.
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
		t.req, t.batching = nil, false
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

// settle runs the batched allocations and writes their replies. It comes
// before whatever else is written to the connection. false: some have to wait.
func (c *client) settle() bool {
	switch {
	case !c.t.batching:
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
	c.answerBatch()
}

func (c *client) answerBatch() {
	r := c.t.req
	for i := range r.Items {
		if it := &r.Items[i]; it.Err != nil {
			c.fail(it.Err)
		} else {
			c.t.w.int(int64(it.Value))
		}
	}
	r.Record(nil)
	c.t.batching = false
}

// await does the waiting, on a goroutine that may.
func (c *client) await() {
	c.t.waits(c)
	c.t.waits = nil
}
