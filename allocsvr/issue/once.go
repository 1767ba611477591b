package issue

import (
	"context"
	"errors"
	"slices"

	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A request ID is first looked up in the deduplication cache. A completed request gets the same
// result again. A duplicate of a request in flight waits for the original. A new request locks its
// ID before it takes numbers. It never needs a second lock to finish, so requests cannot deadlock.

var errDuplicateInFlight = status.Refusef(seqpb.Code_CODE_BUSY, "an earlier request with this ID is still in progress")

// lookUpID looks up the request ID in the deduplication cache, and copies a cached result into a. A
// result that followed a gap is not copied: the caller must use startReplay to complete it. A miss
// locks the ID (a.token), so that no copy of the request gets numbers meanwhile.
func (s *Issuer) lookUpID(a *Ask) requestid.Outcome {
	was, err := s.cfg.Window.Begin(s.cfg.Table.Of(a.Key).No(), a.Key, requestid.ID(*a.ID), a.N, s.cfg.Window.Now())
	a.token, a.Since = was.Token, max(a.Since, was.Since)
	if sp := s.cfg.Table.Spaces().EverExact(a.Key); sp != nil {
		a.Since = max(a.Since, sp.RequestsSinceMS())
	}
	switch {
	case errors.Is(err, requestid.ErrNotReady): // The section is being handed over.
	case err != nil:
		a.Err = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "%v", err)
	case was.Kind == requestid.Hit && !was.AfterGap:
		a.Result = Result{First: was.First, Count: a.N, Replayed: true}
	}
	return was
}

// replay reads a key's gaps from the stores, so that a retried request gets the same reply as the
// original. The deduplication cache does not keep gaps. done is closed when the read ends.
type replay struct {
	first terms.Seq
	done  chan struct{}
	gaps  []*seqpb.Gap
	err   error
}

// startReplay starts the read, and returns the state that waits for it.
func (s *Issuer) startReplay(key terms.Key, first terms.Seq) wait {
	r := &replay{first: first, done: make(chan struct{})}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), s.cfg.MaxWait)
		defer cancel()
		rep, err := s.cfg.Store.ReadGaps(ctx, key)
		r.gaps, r.err = rep.GetGaps(), err
		close(r.done)
		s.waiters.poke()
	}()
	return wait{state: replaying, end: r.done, replay: r}
}

// readReplay finishes an item in replaying, once its read has ended. Without the gaps it fails,
// because a reply without its gap would claim that no number was skipped.
func (s *Issuer) readReplay(a *Ask, it *item) {
	s.cfg.Count.ColdLooks.Add(1)
	r := it.replay
	it.finish()
	if r.err != nil {
		a.Err = status.Refusef(seqpb.Code_CODE_NOT_READY, "cannot read the gap to report with this repeated request: %v", r.err)
		return
	}
	a.Result = Result{First: r.first, Count: a.N, Replayed: true}
	a.GapFrom, a.GapTo = gapBefore(r.gaps, r.first)
}

// gapBefore returns the gap that ends just before the given number, merged with adjacent gaps. It
// returns zeros if there is none.
func gapBefore(gaps []*seqpb.Gap, first terms.Seq) (from, to terms.Seq) {
	for _, g := range slices.Backward(gaps) {
		switch {
		case to == 0 && terms.Seq(g.From) < first && terms.Seq(g.To) >= first-1:
			from, to = terms.Seq(g.From), first-1
		case to != 0 && terms.Seq(g.To)+1 == from:
			from = terms.Seq(g.From)
		case to != 0:
			return from, to
		}
	}
	return from, to
}
