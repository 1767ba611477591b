package client

import (
	"context"
	"errors"
	"math/bits"
)

// A series is the allocations that one call makes for one key. They get their numbers in request
// order, by these rules:
//
//   - They are sent in runs, starting with the first unfinished one. A run goes to one node in one
//     batch, and a node numbers the items of a batch in order.
//   - Only one run is queued or in flight at a time. The other operations are parked.
//   - An operation is not retried after a later one has got its numbers.
//
// Only the caller's goroutine may access a series.
type series struct {
	// members is indexed by op.rank.
	members []member
	// first is the rank of the first unfinished operation.
	first       int
	outstanding int
	// numbered is the highest rank that has got new numbers.
	numbered int
	// limit is the lowest rank that has run out of time, or len(members). The operations behind it
	// fail too, so that the caller can retry them in order.
	limit int
}

type member struct {
	// parked is the operation while it waits for its turn, and otherwise nil.
	parked   *op
	finished bool
}

var errOvertaken = errors.New("not retried, because a later request of the call has got numbers for the same key")

// formSeries finds the repeated keys, and leaves only the first operation of each key ready.
func (b *bulk) formSeries() {
	// b.firsts is an open-addressed hash table, which costs a tenth as much as a map. An entry is the index of a
	// key's first operation plus one, so that 0 marks a free entry.
	width := bits.Len(uint(2 * len(b.ops)))
	b.firsts = append(b.firsts[:0], make([]int32, 1<<width)...)
	b.ready = b.ready[:0]
	for i := range b.ops {
		o := &b.ops[i]
		const golden = 0x9e3779b97f4a7c15
		at := (o.id.Hi ^ o.id.Lo) * golden >> (64 - width)
		for b.firsts[at] != 0 && b.ops[b.firsts[at]-1].id != o.id {
			at = (at + 1) & (1<<width - 1)
		}
		if b.firsts[at] == 0 {
			b.firsts[at] = int32(i + 1)
			b.ready = append(b.ready, o)
			continue
		}
		first := &b.ops[b.firsts[at]-1]
		if first.series == nil {
			first.series = &series{members: make([]member, 1, 4)}
			b.series = append(b.series, first.series)
		}
		o.series, o.rank = first.series, len(first.series.members)
		o.series.members = append(o.series.members, member{parked: o})
		o.series.limit = len(o.series.members)
	}
}

// takeTurn reports whether an operation may be sent now. Otherwise it parks or fails the operation.
func (k *call) takeTurn(o *op) bool {
	s := o.series
	switch {
	case s == nil:
		return true
	case o.rank < s.numbered:
		k.fail(o, errOvertaken)
	case o.rank > s.limit:
		k.fail(o, context.DeadlineExceeded)
	case o.rank == s.first && s.outstanding == 0:
		return true
	default:
		s.members[o.rank].parked = o
	}
	return false
}

// appendRun appends the parked operations that can be sent together with head, which is routed.
func (k *call) appendRun(ops []*op, head *op) []*op {
	s := head.series
	if s == nil {
		return ops
	}
	slots := min(k.c.opts.maxBatch-1, k.outstandingMax()-k.backlog(head.set).outstanding)
	for rank := head.rank + 1; rank < s.limit && slots > 0; rank++ {
		m := &s.members[rank]
		if m.finished {
			continue
		}
		o := m.parked
		// The kind of request ID can affect the route; see routes.lookup.
		if o == nil || o.callersID != head.callersID {
			break
		}
		m.parked = nil
		o.node, o.set, o.epoch, o.hint = head.node, head.set, head.epoch, head.hint
		k.setExact(o, head.exact)
		k.track(o)
		ops = append(ops, o)
		slots--
	}
	return ops
}

// complete delivers the final outcome of an operation.
func (k *call) complete(o *op, err error) {
	k.unfinished--
	k.trace.keyFinished(o)
	k.finish(o, err)
	s := o.series
	if s == nil {
		return
	}
	s.members[o.rank].finished = true
	// If the server has replayed numbers that an earlier call allocated, they say nothing about the order within this
	// call.
	fromEarlierCall := err == nil && o.reply.replayed && !o.maybeAllocated
	if err == nil && !fromEarlierCall {
		s.numbered = max(s.numbered, o.rank)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		s.limit = min(s.limit, o.rank)
	}
	for s.first < len(s.members) && s.members[s.first].finished {
		s.first++
	}
	k.resume(s)
}

// resume makes the first unfinished operation of a series ready, if it is parked and its turn has
// come.
func (k *call) resume(s *series) {
	if s.outstanding == 0 && s.first < len(s.members) {
		k.unpark(&s.members[s.first])
	}
}

func (k *call) unpark(m *member) {
	if m.parked != nil {
		k.ready = append(k.ready, m.parked)
		m.parked = nil
	}
}

func (k *call) unparkAll() {
	for _, s := range k.series {
		for i := range s.members {
			k.unpark(&s.members[i])
		}
	}
}

// runLength returns the number of operations in the run that starts the list.
func runLength(ops []*op) int {
	n := 1
	for n < len(ops) && ops[0].series != nil && ops[n].series == ops[0].series {
		n++
	}
	return n
}
