package redis

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// read returns the handler of a command that reads all of its keys. If any key cannot be read, the
// whole command fails, because a reply cannot mix values and errors.
func read(answer func(*client, []dispatch.Item)) handler {
	finish := func(c *client) {
		r := c.t.req
		if err := r.Err(); err != nil {
			c.failRequest(err)
			return
		}
		answer(c, r.Items)
		r.Record(nil)
	}
	await := func(c *client) {
		_ = c.t.req.Run() // any error is reported below
		finish(c)
	}
	return func(c *client, in scope, texts [][]byte) commandStatus {
		r := c.begin(dispatch.Current)
		if err := r.Expect(len(texts)); err != nil {
			return c.failRequest(err)
		}
		for _, text := range texts {
			if _, err := c.add(in, text); err != nil {
				return c.failRequest(err)
			}
		}
		if !r.TryRun() {
			c.t.waits = await
			return waiting
		}
		finish(c)
		return done
	}
}

func answerValues(c *client, reads []dispatch.Item) {
	c.t.w.array(len(reads))
	for i := range reads {
		c.value(reads[i].Value, reads[i].Exists())
	}
}

// answerCount replies with the number of existing keys. Like Redis, it counts duplicates.
func answerCount(c *client, reads []dispatch.Item) {
	c.t.w.int(count(reads, (*dispatch.Item).Exists))
}

func count(items []dispatch.Item, is func(*dispatch.Item) bool) (n int64) {
	for i := range items {
		if is(&items[i]) {
			n++
		}
	}
	return n
}

func digits(it *dispatch.Item) string {
	if !it.Exists() {
		return ""
	}
	return strconv.FormatInt(int64(it.Value), 10)
}

func answerLength(c *client, reads []dispatch.Item) { c.t.w.int(int64(len(digits(&reads[0])))) }

func get(c *client, in scope, a [][]byte) commandStatus {
	return c.batch(dispatch.Current, in, a[0], 0)
}

// getExpiring handles GETEX key [EX seconds | PX … | EXAT … | PXAT … | PERSIST].
func getExpiring(c *client, a [][]byte) commandStatus {
	if len(a) == 3 || len(a) == 2 && !strings.EqualFold(string(a[1]), "PERSIST") {
		if refusal := checkExpiry(a[1:]); refusal != "" {
			return c.refuse(refusal)
		}
		if !c.s.cfg.IgnoreLifetimes {
			return c.refuse(seedFailed + noLifetimes)
		}
	}
	return get(c, scope{}, a[:1])
}

func answerType(c *client, reads []dispatch.Item) {
	if !reads[0].Exists() {
		c.t.w.simple("none")
		return
	}
	c.t.w.simple("string")
}

// answerTTL replies −1 (no expiry) for an existing key, and −2 for a missing key.
func answerTTL(c *client, reads []dispatch.Item) {
	if !reads[0].Exists() {
		c.t.w.int(-2)
		return
	}
	c.t.w.int(-1)
}

// expire fails, or replies 0, which means that no expiry was set. It does not fail while it is queued, because that would
// abort a transaction that seeds the key.
func expire(c *client, _ [][]byte) {
	if !c.s.cfg.IgnoreLifetimes {
		c.t.w.error(seedFailed + noLifetimes)
		return
	}
	c.t.w.int(0)
}

// persist replies that the key had no lifetime.
func persist(c *client, _ [][]byte) { c.t.w.int(0) }

// value writes a counter as a string, or as null if it does not exist.
func (c *client) value(v terms.Seq, exists bool) {
	if !exists {
		c.null()
		return
	}
	c.decimal(int64(v))
}

func (c *client) decimal(v int64) {
	var text [20]byte
	c.t.w.bulk(strconv.AppendInt(text[:0], v, 10))
}

func (c *client) null() {
	if c.resp == 3 {
		c.t.w.raw("_\r\n")
		return
	}
	c.t.w.null()
}

// fail writes an error reply. Redis clients automatically retry errors with the TRYAGAIN prefix, so
// that prefix is used only if no number was allocated.
func (c *client) fail(err error) {
	prefix := "ERR "
	if dispatch.Retryable(err) {
		prefix = "TRYAGAIN "
	} else if status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED {
		prefix = noPerm
	} else if errors.As(err, &loudError{}) {
		prefix = seedFailed
	}
	if errors.Is(err, context.Canceled) {
		err = errors.New("this node is stopping")
	}
	c.t.w.error(prefix + strings.NewReplacer("\r", " ", "\n", " ").Replace(err.Error()))
}

func (c *client) failRequest(err error) commandStatus {
	c.t.req.Record(err)
	c.fail(err)
	return done
}
