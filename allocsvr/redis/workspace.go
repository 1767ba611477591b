package redis

import (
	"github.com/tidwall/redcon"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
)

// workspace holds the buffers and request state that a connection needs while its commands run. An
// idle connection has none.
type workspace struct {
	w    replies
	args [][]byte
	// burst holds input that does not fit in a stream's own buffer.
	burst []byte
	op    *dispatch.Operation
	// req is shared by the commands of one pipeline. It is nil until the first command runs.
	req *dispatch.Request
	// Operation of the current batch of consecutive increments or single-key reads, or nil.
	batching *dispatch.Operation
	// Finishes a command that has to block.
	waits func(*client)
}

// batchMax is the maximum number of commands in a batch.
const batchMax = 128

// begin starts a request. The caller must first call Request.Record for the previous one.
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

func (t *workspace) endRequests() {
	if t.req != nil {
		t.req.End(nil)
		t.req, t.batching = nil, nil
	}
}

// clear resets the workspace for another connection, and frees unusually large buffers.
func (t *workspace) clear() {
	t.endRequests()
	t.waits = nil
	if cap(t.args) > 2*batchMax {
		t.args = nil
	}
	if t.w.b = t.w.b[:0]; cap(t.w.b) > 4*unsentMax {
		t.w.b = nil
	}
}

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

// batch adds an increment or a read to the current batch. If that batch holds a different
// operation, it is run first.
func (c *client) batch(op *dispatch.Operation, in scope, text []byte, n uint32) commandStatus {
	t := c.t
	counter, err := c.counter(in, text)
	if err != nil || t.batching != op {
		if !c.flushBatch() {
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
		return c.flushStatus()
	}
	return done
}

// flushBatch runs the batched commands and writes their replies. It must be called before any other
// reply is written. It returns false if some of the commands must wait.
func (c *client) flushBatch() bool {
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
	_ = c.t.req.Run()
	if c.t.batching == dispatch.Current {
		keepReadOrder(c.t.req.Items)
	}
	c.answerBatch()
}

// keepReadOrder ensures that pipelined reads of one key never decrease. They otherwise could,
// because a read that waits may complete after a later read.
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

// await runs the pending blocking work.
func (c *client) await() {
	c.t.waits(c)
	c.t.waits = nil
}
