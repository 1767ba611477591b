package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/router"
)

// A call takes room in the windows of its Sets before it builds any operation. A waiting call thus
// costs little more than its goroutine, and a refused one has sent nothing.

// A call that is still unanswered after this time, and after twice the usual delay, waits for a failover
// and no longer loads the Set. It then gives its room to other calls. That is urgent only if other nodes
// can serve those meanwhile.
var roomHeldFor = [trafficKinds]time.Duration{
	trafficOrdinary: 250 * time.Millisecond,
	trafficExact:    time.Second,
	trafficRead:     500 * time.Millisecond,
}

// pass holds a call's time limit and its room in the windows.
type pass struct {
	// deadline is the context's deadline or, if it has none, the time limit set by WithBudget. In that case
	// ownTimer is set. timeout is the time from the start of the call to the deadline.
	deadline time.Time
	timeout  time.Duration
	ownTimer bool
	shares   []share
	// heldUntil is when the call leaves all windows. It is zero before the call is slow, and after that time.
	heldUntil time.Time
	expired   bool
}

// share is the part of a call that goes through one window.
type share struct {
	set     *setState
	traffic traffic
	keys    int
	room    admission.Room
}

func (s *share) gate() *admission.Gate { return s.set.gates[s.traffic] }

func (p *pass) begin(ctx context.Context, budget time.Duration) {
	*p = pass{shares: p.shares[:0]}
	if deadline, ok := ctx.Deadline(); ok {
		p.deadline, p.timeout = deadline, time.Until(deadline)
	} else {
		p.deadline, p.timeout, p.ownTimer = time.Now().Add(budget), budget, true
	}
}

// count divides a call's keys among the windows. It skips invalid keys, which the call reports later.
func (p *pass) count(r *routes, m method, reqs []Request) {
	t := r.hub.Load()
	for len(reqs) > 0 {
		set, exact, keys := leadingKeys(t, reqs)
		reqs = reqs[keys:]
		if set == "" {
			continue
		}
		kind := trafficOf(m, exact)
		i := slices.IndexFunc(p.shares, func(s share) bool { return s.traffic == kind && s.set.name == set })
		if i < 0 {
			i = len(p.shares)
			p.shares = append(p.shares, share{set: r.set(set), traffic: kind})
		}
		p.shares[i].keys += keys
	}
}

// leadingKeys returns the Set and the kind of space of the first key, and how many keys at the start of
// reqs are known to share them. With one Set, that needs no hashing.
func leadingKeys(t *router.Table, reqs []Request) (set string, exact bool, keys int) {
	first := &reqs[0].Key
	if len(t.Sets) == 1 {
		for keys < len(reqs) && reqs[keys].Key.space == first.space {
			keys++
		}
		space := first.findSpace(t)
		return t.Sets[0].Name, space != nil && space.Exact, keys
	}
	id, space, err := first.resolve(t)
	if err != nil {
		return "", false, 1
	}
	route, _ := t.Lookup(id)
	return route.Set, space.Exact, 1
}

// admit takes room for a call, which must later call leaveWindows. If it returns an error, it has taken none.
//
// A call with several windows waits only at the fullest, so it never holds room while it waits.
func (c *Client) admit(ctx context.Context, p *pass, m method, reqs []Request) *Error {
	p.begin(ctx, c.opts.budget)
	p.count(c.routes, m, reqs)
	fullest := p.fullest()
	if fullest != nil {
		flow := admission.Flow{Class: admission.Allocation, Group: reqs[0].Key.space}
		if m.reads() {
			flow.Class = admission.Read
		}
		var err error
		fullest.room, err = fullest.gate().Wait(ctx, admission.Work{Flow: flow, Keys: fullest.keys, Timeout: p.timeout})
		if err != nil {
			return refusal(ctx, m, fullest.set.name, err)
		}
	}
	for i := range p.shares {
		if s := &p.shares[i]; s != fullest && s.set.down.Load() == nil {
			s.room = s.gate().Take(s.keys)
		}
	}
	return nil
}

// fullest returns the share for which the call must wait, or nil.
func (p *pass) fullest() (fullest *share) {
	for i := range p.shares {
		s := &p.shares[i]
		switch gate := s.gate(); {
		case !gate.Full(), s.set.down.Load() != nil:
		case len(p.shares) > 1 && !gate.Moving(): // A stalled Set must not hold up the keys of the others.
		case fullest == nil, gate.Load() > fullest.gate().Load():
			fullest = s
		}
	}
	return fullest
}

func refusal(ctx context.Context, m method, set string, why error) *Error {
	kind, ended := KindBusy, ctx.Err()
	if errors.Is(why, admission.ErrStalled) {
		kind = KindUnavailable
	}
	if ended == nil {
		ended = context.DeadlineExceeded
	}
	return &Error{Kind: kind, Err: fmt.Errorf("not sent to Set %s: %w: %w", set, why, ended), reads: m.reads()}
}

// refuseAll finishes each key of a call with its own copy of the refusal.
func refuseAll(reqs []Request, refused *Error, finish func(*op, error)) {
	o, errs := new(op), make([]Error, len(reqs))
	for i := range reqs {
		o.index, o.key = i, reqs[i].Key
		errs[i] = *refused
		errs[i].Key = o.key
		finish(o, &errs[i])
	}
}

func (p *pass) leaveWindows() {
	for i := range p.shares {
		p.shares[i].room.Leave()
	}
	p.heldUntil, p.expired = time.Time{}, true
}

func (p *pass) hasHealthySet() bool {
	return slices.ContainsFunc(p.shares, func(s share) bool { return s.set.down.Load() == nil })
}

// reviewRoom frees the room that a slow call no longer needs.
func (k *call) reviewRoom() {
	p, now := &k.pass, time.Now()
	if p.expired {
		return
	}
	if p.heldUntil.IsZero() {
		var longest time.Duration
		for _, s := range p.shares {
			longest = max(longest, roomHeldFor[s.traffic], 2*s.gate().Usual())
		}
		p.heldUntil = now.Add(longest)
	}
	if !now.Before(p.heldUntil) {
		p.leaveWindows()
	}
	for i := range p.shares {
		if s := &p.shares[i]; !k.loads(s.set.name) {
			s.room.Leave()
		}
	}
}

// loads reports whether the call still needs its room at a Set. It does not while it waits only for a
// failed owner. After a failure that other calls would meet too, its retry takes the place of a new call.
func (k *call) loads(set string) bool {
	inFlight := func(o *op) bool { return o != nil && o.set == set && (o.exact || !o.node.hung.Load()) }
	retrying := func(o *op) bool { return o.set == set && (o.exact || o.overloaded) }
	return slices.ContainsFunc(k.outstanding, inFlight) || slices.ContainsFunc(k.delayed, retrying)
}
