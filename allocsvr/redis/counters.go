package redis

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// key finds the key that a text stands for.
//
// A decimal below 2^64, without sign or leading zeros, is a uid wherever there are
// uids, and never a name: so no growth of the limit of uids makes a name a uid.
// Any other text is a name; database 0, which clients use if they are not told
// otherwise, has those of the first space of names.
func (c *client) key(text []byte) (*terms.Space, terms.Key, error) {
	spaces := c.s.cfg.Spaces()
	if c.space >= len(spaces) {
		return nil, terms.Key{}, status.Refusef(seqpb.Code_CODE_NOT_READY, "the cluster's spaces are not known yet")
	}
	space := &spaces[c.space]
	if space.Kind == terms.KindUID {
		if uid, ok := decimal(text); ok {
			k, err := space.UID(uid)
			return space, k, err
		}
		if space = names(spaces); c.space != 0 || space == nil {
			return nil, terms.Key{}, fmt.Errorf("%w: uid %q is not an integer in [0, %d]", terms.ErrBadKey, printable(text), spaces[c.space].MaxUID)
		}
	}
	k, err := space.NameKeyOf(text)
	return space, k, err
}

// names is the first space of names, nil for none.
func names(spaces []terms.Space) *terms.Space {
	for i := range spaces {
		if spaces[i].Kind == terms.KindName {
			return &spaces[i]
		}
	}
	return nil
}

// decimal reads a number below 2^64 as it is commonly written.
func decimal(b []byte) (n uint64, ok bool) {
	const longest = "18446744073709551615"
	if len(b) == 0 || len(b) > len(longest) || len(b) == len(longest) && string(b) > longest || b[0] == '0' && len(b) > 1 {
		return 0, false
	}
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + uint64(c-'0')
	}
	return n, true
}

func incr(c *client, a [][]byte) verdict { return c.alloc(a[0], 1) }

func incrBy(c *client, a [][]byte) verdict {
	n, err := strconv.ParseInt(string(a[1]), 10, 64)
	switch {
	case err != nil:
		return c.refuse("ERR value is not an integer or out of range")
	case n < 1:
		return c.refuse("ERR increment must be 1 or more: " + neverBack)
	case n > math.MaxUint32:
		return c.refuse("ERR increment is too large: ask for fewer numbers at once")
	}
	return c.alloc(a[0], uint32(n))
}

func (c *client) alloc(text []byte, n uint32) verdict {
	space, key, err := c.key(text)
	if err != nil {
		if !c.settle() {
			return redo
		}
		c.begin(dispatch.Alloc)
		return c.failRequest(err)
	}
	t := c.t
	if !t.batching {
		c.begin(dispatch.Alloc).Independent, t.batching = true, true
	}
	t.req.Add(space, key, text).N = n
	if len(t.req.Items) == batchMax {
		return c.settled()
	}
	return done
}

// read is a command whose arguments are keys to be read. One of them that cannot be
// read counts for all: a reply cannot hold both.
func read(answer func(*client, []dispatch.Item)) func(*client, [][]byte) verdict {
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
		_ = c.t.req.Run() // finish reports the error
		finish(c)
	}
	return func(c *client, texts [][]byte) verdict {
		r := c.begin(dispatch.Current)
		for _, text := range texts {
			space, key, err := c.key(text)
			if err != nil {
				return c.failRequest(err)
			}
			r.Add(space, key, text)
		}
		if !r.TryRun() {
			c.t.waits = await
			return waiting
		}
		finish(c)
		return done
	}
}

func answerValue(c *client, reads []dispatch.Item) { c.value(int64(reads[0].Value)) }

func answerValues(c *client, reads []dispatch.Item) {
	c.t.w.array(len(reads))
	for i := range reads {
		c.value(int64(reads[i].Value))
	}
}

// answerCount counts a key as often as it is asked for, as Redis does.
func answerCount(c *client, reads []dispatch.Item) {
	n := int64(0)
	for i := range reads {
		if reads[i].Value != 0 {
			n++
		}
	}
	c.t.w.int(n)
}

func answerType(c *client, reads []dispatch.Item) {
	if reads[0].Value == 0 {
		c.t.w.simple("none")
		return
	}
	c.t.w.simple("string")
}

// answerTTL: −1 is for ever, −2 for a key that does not exist.
func answerTTL(c *client, reads []dispatch.Item) {
	if reads[0].Value == 0 {
		c.t.w.int(-2)
		return
	}
	c.t.w.int(-1)
}

// expire answers that no time was set.
func expire(c *client, _ [][]byte) { c.t.w.int(0) }

// value writes a counter as GET does: a string, or null where there is none yet.
func (c *client) value(v int64) {
	if v == 0 {
		c.null()
		return
	}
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

// fail writes an error. TRYAGAIN is what Redis clients repeat by themselves,
// so it stands only for what allocated nothing.
func (c *client) fail(err error) {
	prefix := "ERR "
	if dispatch.Retryable(err) {
		prefix = "TRYAGAIN "
	} else if status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED {
		prefix = noPerm
	}
	if errors.Is(err, context.Canceled) {
		err = errors.New("this node is stopping")
	}
	c.t.w.error(prefix + strings.NewReplacer("\r", " ", "\n", " ").Replace(err.Error()))
}

// failRequest records the current request as failed, and writes its error.
func (c *client) failRequest(err error) verdict {
	c.t.req.Record(err)
	c.fail(err)
	return done
}

// setting is a SET or SETNX under way.
type setting struct {
	// ifNone: only where there is no number.
	ifNone bool
	// ifSome: only where there is a number. old: the reply is the counter as it was
	// a moment before.
	ifSome, old bool
	// number: the reply is 1 or 0.
	number bool
}

// setNX is SETNX key n.
func setNX(c *client, a [][]byte) verdict {
	return c.raise(a[0], a[1], setting{ifNone: true, number: true})
}

// setTo is SET key n [NX | XX] [GET] [EX seconds | PX … | EXAT … | PXAT … | KEEPTTL].
// Counters do not expire, so that times have no effect.
func setTo(c *client, a [][]byte) verdict {
	var how setting
	for options := a[2:]; len(options) > 0; options = options[1:] {
		switch strings.ToUpper(string(options[0])) {
		case "NX":
			how.ifNone = true
		case "XX":
			how.ifSome = true
		case "GET":
			how.old = true
		case "KEEPTTL":
		case "EX", "PX", "EXAT", "PXAT":
			if len(options) == 1 {
				return c.refuse("ERR syntax error")
			}
			if n, ok := decimal(options[1]); !ok || n == 0 {
				return c.refuse("ERR value is not an integer or out of range")
			}
			options = options[1:]
		default:
			return c.refuse("ERR syntax error")
		}
	}
	if how.ifNone && how.ifSome {
		return c.refuse("ERR syntax error")
	}
	return c.raise(a[0], a[1], how)
}

// raise has a counter raised to n, on a goroutine that may wait: it has to become durable.
func (c *client) raise(key, n []byte, how setting) verdict {
	to, ok := decimal(n)
	if !ok || to > uint64(terms.MaxSeq) {
		return c.refuse("ERR value is not an integer or out of range: a counter is set to a number from 0 on")
	}
	r := c.begin(dispatch.Advance)
	space, k, err := c.key(key)
	if err != nil {
		return c.failRequest(err)
	}
	it := r.Add(space, k, key)
	it.To, it.IfNone = terms.Seq(to), how.ifNone
	if err := r.Admit(); err != nil {
		return c.failRequest(err)
	}
	c.t.waits = how.await
	return waiting
}

func (set setting) await(c *client) {
	r := c.t.req
	defer r.Record(nil)
	it := &r.Items[0]
	if set.ifSome || set.old || it.To == 0 {
		// A counter that has a number never loses it, so what is found here holds.
		if err := r.Step(dispatch.Current); err != nil {
			c.fail(err)
			return
		}
		if set.ifSome && it.Value == 0 {
			c.null()
			return
		}
	}
	before := it.Value
	if it.Before = before; it.To > 0 {
		if err := r.Step(dispatch.Advance); err != nil {
			c.fail(err)
			return
		}
	}
	set.answer(c, before, it)
}

// answer answers for a counter that was at before, if that was asked for.
func (set setting) answer(c *client, before terms.Seq, it *dispatch.Item) {
	switch {
	case set.ifNone && !it.Raised() && it.Value > 0:
		switch {
		case set.old:
			c.value(int64(it.Value))
		case set.number:
			c.t.w.int(0)
		default:
			c.null()
		}
	case !it.Raised() && it.Value > it.To:
		c.t.w.error(fmt.Sprintf("ERR the counter is at %d already: %s", it.Value, neverBack))
	case set.old:
		c.value(int64(before))
	case set.number:
		c.t.w.int(1)
	default:
		c.t.w.simple("OK")
	}
}
