package issue

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Advance is a request to increase a key's counter to at least To, together with its result.
type Advance struct {
	Key terms.Key
	To  terms.Seq
	// IfNone applies the request only if the key has no number yet. The check and the update are
	// atomic.
	IfNone bool
	// Issued means that another system issued the numbers up to To, so they are not reported as a
	// gap. See seqpb.AdvanceRequest.
	Issued bool
	// Before is the counter's value before the call, and Now is its value afterward.
	Before, Now terms.Seq
	Err         error
	// Presence.Exists(Before) reports whether the key existed before the call.
	Presence terms.Presence

	begun *sections.Advance // the operation in flight, if any
	// viaOwner is true if the last attempt went directly to the stores, as it may in an exact
	// space. The next attempt then goes through the key's owner.
	viaOwner bool
}

// advancePause is the retry interval while a counter cannot be advanced yet.
const advancePause = 10 * time.Millisecond

// Advance increases counters and never lowers one. The keys of one request are sent to the stores
// together. The operation is idempotent.
func (s *Issuer) Advance(ctx context.Context, asks []Advance, most time.Duration) {
	todo := make([]pending, len(asks))
	for i := range asks {
		todo[i] = pending{at: i, key: asks[i].Key}
	}
	s.pollUntilDone(ctx, len(asks), most, todo, func(_ context.Context, todo []pending) []pending {
		var send []*sections.Advance
		rest := todo[:0]
		for _, p := range todo {
			a := &asks[p.at]
			if a.settle() {
				continue
			}
			if a.begun == nil {
				if s.beginAdvance(a, &p.wait) {
					continue
				}
				if a.begun != nil {
					send = append(send, a.begun)
				}
			}
			rest = append(rest, p)
		}
		s.cfg.Table.SendAdvances(send)
		return rest
	}, func(at int, why *status.Failure) {
		a := &asks[at]
		switch {
		case a.settle():
		case a.begun != nil:
			a.Err = status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "the store group did not advance the key in time, but may still do so: retry")
		default:
			a.Err = why
		}
	})
}

// beginAdvance answers the request immediately if it can. Otherwise it tries to start a store
// operation, and records what the caller must wait for.
func (s *Issuer) beginAdvance(a *Advance, wait *sections.Wait) (answered bool) {
	if a.viaOwner = !a.viaOwner && s.cfg.Table.ServesExact(a.Key); a.viaOwner {
		a.begun = s.cfg.Table.AdvanceExact(a.Key, a.To, a.IfNone)
		a.begun.Issued, *wait = a.Issued, sections.Wait{End: a.begun.End()}
		return false
	}
	begun, why, fail := s.cfg.Table.Advance(a.Key, a.To, a.IfNone)
	switch *wait = why; {
	case fail != nil:
		a.Err = fail
	case begun != nil && begun.Settled && !s.cfg.Store.Alive():
		a.Err = errLeaseExpired
	case begun != nil && begun.Settled:
		a.take(begun)
	case begun != nil:
		begun.Issued = a.Issued
		a.begun, wait.End = begun, begun.End()
		return false
	default:
		wait.Until = time.Now().Add(advancePause)
		return false
	}
	return true
}

func (a *Advance) take(done *sections.Advance) {
	a.Before, a.Now = done.Before, done.Now
	a.Presence = terms.PresenceOf(done.Existed || done.Before > 0, done.Before)
}

// settle copies the result of a finished store operation into the request. It returns false if the
// operation is still running or must be retried.
func (a *Advance) settle() bool {
	if a.begun == nil {
		return false
	}
	select {
	case <-a.begun.End():
	default:
		return false
	}
	b := a.begun
	a.begun = nil
	if b.Fail != nil {
		a.Err = b.Fail
	} else if b.Settled {
		a.take(b)
	}
	return b.Fail != nil || b.Settled
}
