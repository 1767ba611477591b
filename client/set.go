package client

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// traffic is a kind of call. The delays of the kinds differ by orders of magnitude, so each has its own
// window.
type traffic uint8

const (
	trafficOrdinary traffic = iota
	trafficExact
	trafficRead
	trafficKinds
)

func trafficOf(m method, exact bool) traffic {
	switch {
	case m.reads():
		return trafficRead
	case exact:
		return trafficExact
	}
	return trafficOrdinary
}

// setState is all that the client has learned about one Set: how much it may send (admit.go), which node
// serves its exact spaces (exact.go), and whether it is down (set_health.go).
type setState struct {
	name    string
	windows [trafficKinds]*admission.ClientWindow
	// down is nil unless the Set is down. It changes only under mu.
	down atomic.Pointer[status.SetDownError]

	mu     sync.Mutex // guards the fields below
	budget admission.Budget
	// polled is when a late reply last caused a poll for routes.
	polled time.Time

	// chosen is the node in use for exact spaces. avoided maps each failed node to the time when it may be
	// used again.
	chosen  string
	avoided map[string]time.Time

	// alive is when the Set last served a key or was overloaded.
	alive time.Time
	// outage is nil unless an attempt has failed or has been late since the Set was last alive.
	outage *outageProbe
}

// set returns the state of a Set.
func (r *routes) set(name string) *setState {
	if s := r.lastSet.Load(); s != nil && s.name == name {
		return s
	}
	found, ok := r.sets.Load(name)
	if !ok {
		s := &setState{name: name, avoided: map[string]time.Time{}}
		for i := range s.windows {
			s.windows[i] = admission.NewClientWindow(r.opts.queue, r.opts.keysPerCall())
		}
		found, _ = r.sets.LoadOrStore(name, s)
		r.lastSet.Store(found.(*setState))
		r.follow(name)
	}
	return found.(*setState)
}

// observe reports the results in a reply to the batch's window and to the Set's retry budget.
func (t *sentBatch) observe(now time.Time, ops []*op, congested bool) {
	if congested {
		t.set.markCongested()
	}
	served, overloaded := 0, false
	for _, o := range ops {
		if o.succeeded() {
			served++
		} else if !overloaded {
			overloaded = status.IsOverloaded(o.reply.cause)
		}
	}
	if overloaded {
		t.refused()
	}
	if served > 0 || congested {
		t.window.Answered(now, admission.Answer{Sent: t.since, Keys: served, Congested: congested, Full: t.full})
	}
	if served > 0 {
		t.set.earn()
	}
}

// refused records that the node was too busy for a batch.
func (t *sentBatch) refused() {
	t.window.Refused(t.since)
	t.set.markOverloaded()
}

func (s *setState) markOverloaded() {
	s.markCongested()
	s.markAlive()
}

func (s *setState) markCongested() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.budget.Freeze(time.Now())
}

func (s *setState) thaw() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.budget.Thaw()
}

func (s *setState) earn() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.budget.Earn()
	s.markAliveLocked()
}

// spend reports whether the retry budget allows another request, and counts it.
func (s *setState) spend() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.budget.Spend(time.Now())
}

// spendSpare is like spend, but leaves half of the budget's reserve for the second attempts of a failover.
func (s *setState) spendSpare() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.budget.SpendSpare(time.Now())
}

// chargeReply asks the retry budget to pay once for all the retries that a reply causes. If the budget cannot pay,
// chargeReply marks those operations as overBudget, which gives them a long back-off.
func (s *setState) chargeReply(ops []*op) {
	charged := func(o *op) bool {
		return needsBudget(o.reply.code) && (o.reply.code == seqpb.Code_CODE_BUSY || o.idempotent())
	}
	if !slices.ContainsFunc(ops, charged) || s.spendSpare() {
		return
	}
	for _, o := range ops {
		o.reply.overBudget = charged(o)
	}
}

// mayPoll reports whether a late reply may cause a poll for routes now, and charges that poll to the retry budget. It
// allows one poll per slowReplyAfter, however many of the Set's batches are late.
func (s *setState) mayPoll() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Sub(s.polled) < slowReplyAfter || !s.budget.Spend(now) {
		return false
	}
	s.polled = now
	return true
}
