package check

import (
	"fmt"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// oracle is a reference model of a correct service with a few keys. It simulates overlapping calls,
// lost replies, request IDs, process crashes and machine losses. It is correct by construction,
// because each operation takes effect at one point between its call and its reply.
type oracle struct {
	t            *rapid.T
	now          int64
	step         int64
	keys         map[string]*oracleKey
	open         []*oracleOp
	h            history.History
	ids          int
	reportsSince bool
	finished     map[string]bool
}

type oracleKey struct {
	cur, floor, bound int64
	// gapFrom..gapTo is a gap not yet reported to a caller. gapTo is 0 if there is none.
	gapFrom, gapTo int64
	window         map[history.RequestID]history.Op
	since          int64 // when the deduplication cache was last emptied
}

type oracleOp struct {
	op      int
	applied bool
	answer  history.Op
}

type oracleParams struct {
	keys, ops, nMax int
	reads           bool
	unknown         bool
	requests        bool
	losses          bool
	gaps            bool
}

// tick advances the clock by 10 ms, so that events stay distinguishable at the millisecond
// precision of WindowSince.
func (o *oracle) tick() int64 { o.now += 10 * millisecond; return o.now }

func generate(t *rapid.T, p oracleParams) *history.History {
	o := &oracle{t: t, step: 20, reportsSince: rapid.Bool().Draw(t, "says since"), keys: map[string]*oracleKey{}, finished: map[string]bool{}}
	o.h.Step = o.step
	for started := 0; started < p.ops || len(o.open) > 0; {
		switch what := rapid.IntRange(0, 11).Draw(t, "what"); {
		case what <= 3 && started < p.ops:
			o.call(p)
			started++
		case what <= 6:
			o.apply()
		case what <= 9:
			o.answer()
		case what == 10 && p.unknown:
			o.lose()
		case what == 11 && p.losses:
			o.machineLoss(p)
		}
	}
	if p.losses {
		o.finish()
	}
	return &o.h
}

// finish allocates once from each key after all other calls, as load.Finish does. The replies
// report any remaining gaps.
func (o *oracle) finish() {
	for i := range o.h.Ops {
		key := o.h.Ops[i].Key
		if o.finished[key] {
			continue
		}
		o.finished[key] = true
		x := &oracleOp{op: len(o.h.Ops)}
		o.h.Ops = append(o.h.Ops, history.Op{Key: key, Kind: history.Alloc, N: 1, Call: o.tick()})
		o.open = append(o.open, x)
		o.apply()
		o.answer()
	}
}

func (o *oracle) call(p oracleParams) {
	op := history.Op{
		Client: rapid.IntRange(0, 3).Draw(o.t, "client"),
		Key:    fmt.Sprintf("uid/%d", rapid.IntRange(0, p.keys-1).Draw(o.t, "key")),
		Kind:   history.Alloc, Call: o.tick(),
	}
	if p.reads && rapid.IntRange(0, 3).Draw(o.t, "read") == 0 {
		op.Kind = history.Current
	} else {
		op.N = uint32(rapid.IntRange(1, p.nMax).Draw(o.t, "n"))
		if p.requests && rapid.Bool().Draw(o.t, "with id") {
			o.request(&op)
		}
	}
	o.open = append(o.open, &oracleOp{op: len(o.h.Ops)})
	o.h.Ops = append(o.h.Ops, op)
}

// request gives the operation a new request ID, or makes it a retry of an earlier request.
func (o *oracle) request(op *history.Op) {
	if o.ids > 0 && rapid.Bool().Draw(o.t, "retry") {
		for _, q := range o.h.Ops {
			if !q.Request.IsZero() && q.Key == op.Key && rapid.IntRange(0, 2).Draw(o.t, "this one") == 0 {
				op.Request, op.N = q.Request, q.N
				return
			}
		}
	}
	o.ids++
	op.Request = history.RequestID{0: byte(o.ids >> 8), 1: byte(o.ids), 15: 1}
}

func (o *oracle) pick(applied bool) *oracleOp {
	var c []*oracleOp
	for _, x := range o.open {
		if x.applied == applied {
			c = append(c, x)
		}
	}
	if len(c) == 0 {
		return nil
	}
	return c[rapid.IntRange(0, len(c)-1).Draw(o.t, "which")]
}

func (o *oracle) close(x *oracleOp) {
	for i, y := range o.open {
		if x == y {
			o.open = append(o.open[:i], o.open[i+1:]...)
			return
		}
	}
}

func (o *oracle) key(name string) *oracleKey {
	k := o.keys[name]
	if k == nil {
		k = &oracleKey{window: map[history.RequestID]history.Op{}, since: 1}
		o.keys[name] = k
	}
	return k
}

func (o *oracle) apply() {
	x := o.pick(false)
	if x == nil {
		return
	}
	x.applied = true
	op := o.h.Ops[x.op]
	k := o.key(op.Key)
	if op.Kind == history.Current {
		x.answer = history.Op{Outcome: history.OK, Value: max(k.cur, k.gapTo)}
		return
	}
	since := int64(0)
	if o.reportsSince && !op.Request.IsZero() {
		since = k.since
	}
	if a, ok := k.window[op.Request]; ok && !op.Request.IsZero() {
		a.Replayed, a.WindowSince = true, since
		x.answer = a
		return
	}
	a := history.Op{Outcome: history.OK, Count: op.N, WindowSince: since}
	if k.gapTo > 0 {
		a.GapFrom, a.GapTo = k.gapFrom, k.gapTo
		k.cur, k.gapTo = k.gapTo, 0
		k.floor, k.bound = k.cur, k.cur
	}
	if k.cur+int64(op.N) > k.bound {
		k.floor = k.cur
		k.bound = k.cur + max(o.step, int64(op.N))
	}
	a.First = k.cur + 1
	k.cur += int64(op.N)
	if !op.Request.IsZero() {
		k.window[op.Request] = a
	}
	x.answer = a
}

func (o *oracle) answer() {
	if x := o.pick(true); x != nil {
		op := &o.h.Ops[x.op]
		op.Return = o.tick()
		op.Outcome, op.First, op.Count, op.Value = x.answer.Outcome, x.answer.First, x.answer.Count, x.answer.Value
		op.GapFrom, op.GapTo, op.Replayed, op.WindowSince = x.answer.GapFrom, x.answer.GapTo, x.answer.Replayed, x.answer.WindowSince
		o.close(x)
		return
	}
	if x := o.pick(false); x != nil && rapid.IntRange(0, 5).Draw(o.t, "fails") == 0 {
		op := &o.h.Ops[x.op]
		op.Return, op.Outcome, op.Err = o.tick(), history.Failed, "busy"
		if op.Kind == history.Alloc {
			o.reserveFor(op)
		}
		o.close(x)
	}
}

// reserveFor simulates a server that reserves numbers for a request but never answers it. Whether
// it does so, and how many numbers it reserves, is random.
func (o *oracle) reserveFor(op *history.Op) {
	k := o.key(op.Key)
	if k.gapTo > 0 || k.cur+int64(op.N) <= k.bound || !rapid.Bool().Draw(o.t, "raised") {
		return
	}
	k.floor = k.cur
	k.bound = k.cur + max(o.step, int64(op.N)+rapid.Int64Range(0, o.step).Draw(o.t, "beyond"))
}

// lose makes a client abandon an operation, which may or may not have taken effect.
func (o *oracle) lose() {
	applied := rapid.Bool().Draw(o.t, "applied")
	x := o.pick(applied)
	if x == nil {
		return
	}
	op := &o.h.Ops[x.op]
	op.Return, op.Err = o.tick(), "unknown_result"
	if !applied && op.Kind == history.Alloc && rapid.Bool().Draw(o.t, "later") {
		o.apply()
	}
	o.close(x)
}

// machineLoss discards the in-memory counter and deduplication cache of every key.
func (o *oracle) machineLoss(p oracleParams) {
	o.h.Faults = append(o.h.Faults, history.Fault{Name: "machine-loss", Start: o.tick(), End: o.tick(), Losses: 1})
	for _, x := range o.open {
		if op := &o.h.Ops[x.op]; !x.applied && op.Kind == history.Alloc {
			o.reserveFor(op)
		}
	}
	for name, k := range o.keys {
		clear(k.window)
		k.since = o.now
		if k.gapTo > 0 || k.floor == k.bound {
			continue
		}
		k.gapFrom, k.gapTo = k.floor+1, k.bound
		if p.gaps {
			o.h.Gaps = append(o.h.Gaps, history.Gap{Key: name, From: k.gapFrom, To: k.gapTo, Cause: "machine loss"})
		}
	}
}
