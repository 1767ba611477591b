package redis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A setting holds the options of SET or one of its variants.
type setting struct {
	// ifAbsent and ifExists are the NX and XX options.
	ifAbsent, ifExists bool
	// refusedLifetime makes the reply an error. The value is stored anyway: a framework may swallow the error, and the
	// counter would then start at 1.
	refusedLifetime bool
	reply           setReply
}

type setReply uint8

const (
	replyOK       setReply = iota // replies OK, or null if the NX or XX condition failed
	replyApplied                  // replies 1, or 0 if the NX or XX condition failed
	replyCreated                  // the reply is the number of keys created
	replyPrevious                 // replies with the counter's previous value
)

const (
	syntaxError = "ERR syntax error"
	notCounter  = notInteger + ": a counter cannot be negative, or have a sign or leading zeros"
	noLifetimes = "counters never expire: leave out the lifetime, or set redis_ignore_lifetimes on every node"
)

// seedFailed replaces the prefix ERR when a conditional seed fails. phpredis turns ERR into false,
// which for such a command means that the key exists, so the application would go on to count from
// 1. It throws an exception for a prefix that it does not know.
const seedFailed = "FAILED "

// loudError marks a failure that the application must notice, such as that of a conditional seed.
type loudError struct{ error }

func (e loudError) Unwrap() error { return e.error }

// failure returns the error to report for a command with these options.
func (set setting) failure(err error) error {
	if err == nil || !set.ifAbsent {
		return err
	}
	return loudError{err}
}

// setTo handles the SET command and its options.
func setTo(c *client, a [][]byte) commandStatus {
	var how setting
	for options := a[2:]; len(options) > 0; options = options[1:] {
		switch strings.ToUpper(string(options[0])) {
		case "NX":
			how.ifAbsent = true
		case "XX":
			how.ifExists = true
		case "GET":
			how.reply = replyPrevious
		case "KEEPTTL":
		default:
			if refusal := checkExpiry(options); refusal != "" {
				return c.refuse(refusal)
			}
			options, how.refusedLifetime = options[1:], !c.s.cfg.IgnoreLifetimes
		}
	}
	if how.ifAbsent && how.ifExists {
		return c.refuse(syntaxError)
	}
	return how.pairs(c, scope{}, a[:2])
}

// checkExpiry validates an option such as EX 10.
func checkExpiry(option [][]byte) (refusal string) {
	if len(option) < 2 || !slices.Contains([]string{"EX", "PX", "EXAT", "PXAT"}, strings.ToUpper(string(option[0]))) {
		return syntaxError
	}
	if n, ok := rediskey.Decimal(option[1]); !ok || n == 0 {
		return notInteger
	}
	return ""
}

// setExpiring handles SETEX and PSETEX, whose arguments are key, time and value.
func setExpiring(c *client, a [][]byte) commandStatus {
	return setTo(c, [][]byte{a[0], a[2], []byte("EX"), a[1]})
}

func (set setting) pairs(c *client, in scope, a [][]byte) commandStatus {
	values := make([]terms.Seq, len(a)/2)
	for i := range values {
		to, ok := rediskey.Decimal(a[2*i+1])
		if !ok || to > uint64(terms.MaxSeq) {
			if set.ifAbsent {
				return c.refuse(seedFailed + strings.TrimPrefix(notCounter, "ERR "))
			}
			return c.refuse(notCounter)
		}
		values[i] = terms.Seq(to)
	}
	// A user who may not advance counters can use SET only to create new ones.
	seedOnly := c.who.May(access.AdvanceRule)
	if err := c.begin(dispatch.Advance).Expect(len(values)); err != nil {
		return c.failRequest(set.failure(err))
	}
	last := lastPairs(a)
	for i, to := range values {
		if last != nil && last[string(a[2*i])] != i {
			continue
		}
		it, err := c.add(in, a[2*i])
		if err != nil {
			return c.failRequest(set.failure(err))
		}
		it.To, it.Issued, it.IfNone = to, true, set.ifAbsent || seedOnly != nil
	}
	if err := c.t.req.Admit(); err != nil {
		return c.failRequest(set.failure(err))
	}
	return c.later(func(r *dispatch.Request) error {
		applied, err := set.run(r, seedOnly)
		if err == nil {
			set.answer(c, r.Items, applied)
		}
		return set.failure(err)
	})
}

// lastPairs maps each key to the index of its last key-value pair, because only the last value of a
// repeated key applies. It returns nil for a single pair.
func lastPairs(a [][]byte) map[string]int {
	if len(a) <= 2 {
		return nil
	}
	last := make(map[string]int, len(a)/2)
	for i := range len(a) / 2 {
		last[string(a[2*i])] = i
	}
	return last
}

func (set setting) run(r *dispatch.Request, seedOnly error) (applied bool, err error) {
	if set.ifExists || len(r.Items) > 1 {
		// Read the counters first, so that a command whose condition fails changes nothing.
		if err := r.Step(dispatch.Current); err != nil {
			return false, err
		}
		for i := range r.Items {
			r.Items[i].Before = r.Items[i].Value
		}
		if applies, err := set.applies(r.Items, seedOnly); !applies {
			return false, err
		}
	}
	if err := r.Step(dispatch.Advance); err != nil {
		return false, err
	}
	return set.applies(r.Items, seedOnly)
}

// applies reports whether the command may take effect, given the counters' previous values.
func (set setting) applies(items []dispatch.Item, seedOnly error) (bool, error) {
	for i := range items {
		switch it := &items[i]; {
		case it.Existed() && set.ifAbsent, !it.Existed() && set.ifExists:
			return false, nil
		case !it.Existed():
		case seedOnly != nil:
			return false, seedOnly
		case it.Before > it.To:
			return false, lowersError{it.Before}
		}
	}
	return true, nil
}

type lowersError struct{ counter terms.Seq }

func (e lowersError) Error() string {
	return fmt.Sprintf("the counter is at %d already: %s", e.counter, neverDecreased)
}

func (lowersError) SeqCode() seqpb.Code { return seqpb.Code_CODE_INVALID_ARGUMENT }

func (set setting) answer(c *client, items []dispatch.Item, applied bool) {
	switch {
	case set.refusedLifetime:
		c.t.w.error(seedFailed + "the command has run without its lifetime, because " + noLifetimes)
	case set.reply == replyPrevious:
		c.value(items[0].Before, items[0].Existed())
	case set.reply == replyCreated:
		c.t.w.int(int64(len(items)) - count(items, (*dispatch.Item).Existed))
	case set.reply == replyApplied && applied:
		c.t.w.int(1)
	case set.reply == replyApplied:
		c.t.w.int(0)
	case applied:
		c.t.w.simple("OK")
	default:
		c.null()
	}
}
