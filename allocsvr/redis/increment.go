package redis

import (
	"bytes"
	"math"
	"strconv"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/rediskey"
)

// This file has the handlers of INCR and its relatives. A handler never blocks, and has two ways to run:
//
//   - client.batch collects the pipelined increments of a connection, which then run as one request.
//   - client.later runs one command alone, on a goroutine that may block. The batch must be flushed first,
//     to keep the replies in order. If it has to wait, the handler returns redo, and is called again after it.
//
// A scope says whether a handler's key is a Redis key, as in INCRBY, or a field of a hash, as in HINCRBY.

const notInteger = "ERR value is not an integer or out of range"

// increment parses the amount of an INCRBY, or returns an error reply.
func increment(text []byte) (n uint32, refusal string) {
	switch n, err := strconv.ParseInt(string(text), 10, 64); {
	case err != nil:
		return 0, notInteger
	case n < 0:
		return 0, "ERR increment must not be negative: " + neverDecreased
	case n > math.MaxUint32:
		return 0, "ERR increment is too large: ask for fewer numbers at once"
	default:
		return uint32(n), ""
	}
}

func incr(c *client, a [][]byte) commandStatus { return c.batch(dispatch.Alloc, scope{}, a[0], 1) }

func incrBy(c *client, in scope, a [][]byte) commandStatus {
	switch n, refusal := increment(a[1]); {
	case refusal != "":
		return c.refuse(refusal)
	case n > 0:
		return c.batch(dispatch.Alloc, in, a[0], n)
	case !c.flushBatch():
		return redo
	}
	// An increment of 0 takes no number, so it cannot join a batch of allocations.
	return c.incrementUnbatched(in, a[0], 0, func(v int64) { c.t.w.int(v) })
}

// decrements returns an error message if a DECRBY would lower the counter, and "" otherwise.
func decrements(a [][]byte) string {
	if _, ok := rediskey.Decimal(bytes.TrimPrefix(a[1], []byte("-"))); ok && (a[1][0] == '-' || a[1][0] == '0') {
		return ""
	}
	return neverDecreased
}

func decrBy(c *client, a [][]byte) commandStatus {
	return incrBy(c, scope{}, [][]byte{a[0], bytes.TrimPrefix(a[1], []byte("-"))})
}

// incrByFloat accepts only integer increments. Some clients send INCRBYFLOAT for every numeric
// type.
func incrByFloat(c *client, in scope, a [][]byte) commandStatus {
	f, err := strconv.ParseFloat(string(a[1]), 64)
	if err != nil {
		return c.refuse("ERR value is not a valid float")
	}
	n, refusal := increment(strconv.AppendFloat(nil, f, 'f', -1, 64))
	if refusal != "" {
		return c.refuse(refusal)
	}
	return c.incrementUnbatched(in, a[0], n, c.decimal)
}

// beginIncrement starts an increment outside a batch. As in Redis, an increment of 0 creates a
// missing counter with the value 0.
func (c *client) beginIncrement(in scope, text []byte, n uint32) (*dispatch.Operation, error) {
	op := dispatch.Alloc
	if n == 0 {
		op = dispatch.Advance
	}
	c.begin(op)
	it, err := c.add(in, text)
	if err == nil {
		it.N, it.IfNone, it.Issued = n, n == 0, n == 0
	}
	return op, err
}

func (c *client) incrementUnbatched(in scope, text []byte, n uint32, answer func(int64)) commandStatus {
	op, err := c.beginIncrement(in, text, n)
	if err != nil {
		return c.failRequest(err)
	}
	return c.later(func(r *dispatch.Request) error {
		err := r.Step(op)
		if err == nil {
			answer(int64(r.Items[0].Value))
		}
		return err
	})
}
