package issue

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Advance asks for a key to count as issued up to To, and has the answer.
type Advance struct {
	Key terms.Key
	To  terms.Seq
	// IfNone: only if the key has no number yet; that is decided together with the raise.
	IfNone bool
	// Issued is as in seqpb.AdvanceRequest.
	Issued bool
	// Before is what the key was at, and Now what it is at; equal if it was not raised.
	Before, Now terms.Seq
	Err         error
	// Presence tells, with Before, whether the key existed.
	Presence terms.Presence

	begun *sections.Advance // under way
	// viaOwner: the last attempt was one without ownership and came to nothing, so the next is the owner's.
	viaOwner bool
}

// advancePause is the time until a key is looked at again of which there are no news.
const advancePause = 10 * time.Millisecond

// Advance raises keys, and never lowers one. Those of one request travel together.
// Repeating it is harmless.
func (s *Issuer) Advance(ctx context.Context, asks []Advance, most time.Duration) {
	todo := make([]pending, len(asks))
	for i := range asks {
		todo[i] = pending{at: i, key: asks[i].Key}
	}
	s.persist(ctx, len(asks), most, todo, func(_ context.Context, todo []pending) []pending {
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

// beginAdvance answers an advance, or begins it if that can be done now.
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

// settle takes the answer over, if there is one. What was begun and came to nothing is to
// be begun again.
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
