package sections

import (
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// EverExact returns the key's space if it is or ever was an exact space, and nil otherwise.
func (s *Spaces) EverExact(k terms.Key) *terms.Space { return s.at(k.Space).everExact }

// Exact reports whether the key's space is exact.
func (s *Spaces) Exact(k terms.Key) bool {
	sp := s.EverExact(k)
	return sp != nil && sp.Exact
}

// Dropped returns the error for a key of a dropped space, and otherwise nil. A dropped space is always exact.
func (s *Spaces) Dropped(k terms.Key) *status.Failure { return s.at(k.Space).dropped }

// ServesExact reports whether the key is in an exact space and is currently served by
// this Set.
func (t *Table) ServesExact(k terms.Key) bool { return t.Spaces().Exact(k) && t.Ranges().Has(k) }

// Release starts giving a key's unused reserved numbers back to the stores, even if the key is not
// in this node's memory. Its results are the same as those of Table.Advance.
func (t *Table) Release(k terms.Key) (*Advance, Wait, *status.Failure) {
	return t.advance(k, 0, false, true)
}

// releaseExact gives the stores back the reserved numbers of the listed keys that are in exact spaces.
func (t *Table) releaseExact(keys []terms.Key) {
	var releases []*Advance
	for _, k := range keys {
		// Skipping a key is safe: the leader will ask for it again.
		if !t.Spaces().Exact(k) || t.cfg.Count.Returning.Load() >= admission.IdleKeys {
			continue
		}
		if release, _, _ := t.Release(k); release != nil {
			releases = append(releases, release)
		}
	}
	t.SendAdvances(releases)
}

// AdvanceExact returns an operation that increases the counter of a key in an exact
// space. Any node may submit it. The operation has no effect, and its Settled field stays false, if
// the key has reserved numbers, is migrating, or is no longer exact.
func (t *Table) AdvanceExact(k terms.Key, to terms.Seq, ifNone bool) *Advance {
	return &Advance{to: to, ifNone: ifNone, exact: true, back: &keyRelease{sec: t.Of(k), key: k, done: make(chan struct{})}}
}

// Submit queues operations that callers are waiting for. It queues either all of them or none.
func (t *Table) Submit(items []storelink.Item) *status.Failure {
	if err := t.cfg.Queue.Submit(storelink.Urgent, items...); err != nil {
		return submitFailure(err)
	}
	return nil
}

// Committed updates the statistics after an allocation of n numbers in an exact space.
func (t *Table) Committed(n uint32, afterGap bool) {
	t.cfg.Count.Exact.Add(uint64(n))
	if afterGap {
		t.cfg.Count.Discontinuities.Add(1)
	}
}
