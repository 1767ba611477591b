package dispatch

import (
	"context"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Deferred represents the keys of a request that are still unanswered when Local.Alloc returns. The
// backend answers them asynchronously.
type Deferred interface {
	// Park registers a callback that receives the indexes of finished items and must not block.
	// Call Park exactly once. Afterwards, only the callback's goroutine may access the items.
	Park(report func(answered []int, done bool))
	// Cancel asynchronously fails the items that are still waiting.
	Cancel()
}

// AllocIncremental implements frames.IncrementalSeq.
func (s *Seq) AllocIncremental(l *access.Login, q *seqpb.AllocRequest, rep *seqpb.AllocReply, wait func() context.Context,
) (rest func(send func(*seqpb.AllocReply)) (cancel func()), err error) {
	r := s.p.Begin(Alloc, Caller{Protocol: s.protocol, Login: l, BeforeWait: wait})
	err = errPanicked
	defer func() {
		if rest == nil {
			r.End(err)
		}
	}()
	if r.err != nil {
		return nil, r.err
	}
	if err := r.decodeAlloc(q); err != nil {
		return nil, r.retryIfSpaceIsNew(err, q.MapVersion)
	}
	r.Incremental = true
	if err := r.Run(); err != nil {
		return nil, err
	}
	later := r.Deferred
	if later != nil {
		rep.Index, rep.More, rep.Prefer = r.positions(true), true, r.Prefer
	}
	s.encodeAlloc(rep, r, q.MapVersion, q.SetVersion)
	if later == nil {
		return nil, nil
	}
	callerMap, callerSet := q.MapVersion, q.SetVersion
	first := *rep
	withheld := withholdsFirstReply(r.Items, rep)
	rep.More = !withheld
	return func(send func(*seqpb.AllocReply)) func() {
		if withheld {
			send = withLateFirstReply(first, r.queued, send)
		}
		later.Park(func(answered []int, done bool) {
			rep := &seqpb.AllocReply{Index: make([]uint32, len(answered)), More: !done}
			for j, i := range answered {
				rep.Index[j] = uint32(i)
				r.failCutoverRaces(r.Items[i : i+1])
			}
			if done {
				r.leaveStores() // It may change the errors.
			}
			s.encodeAlloc(rep, r, callerMap, callerSet)
			if done {
				r.End(nil)
			}
			send(rep)
		})
		return later.Cancel
	}, nil
}

// CurrentIncremental implements frames.IncrementalSeq.
func (s *Seq) CurrentIncremental(l *access.Login, q *seqpb.CurrentRequest, rep *seqpb.CurrentReply, wait func() context.Context, early func(*seqpb.CurrentReply)) error {
	return s.current(Caller{Protocol: s.protocol, Login: l, BeforeWait: wait}, q, rep, early)
}

// positions returns the Index of a reply to the items that are done, or to those that are not.
func (r *Request) positions(done bool) (list []uint32) {
	for i := range r.Items {
		if r.Items[i].done == done {
			list = append(list, uint32(i))
		}
	}
	return list
}
