package sections

import (
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// MayIssue reports whether this node could issue a number for the key right now without contacting
// the stores. The simulator uses it to check that this is never true on two nodes at once. The
// serving path does its own checks.
func (t *Table) MayIssue(k terms.Key) bool {
	if t.lost.Load() || !t.Spaces().Have(k) {
		return false
	}
	defer t.cfg.Arena.Guard().Enter().Exit()
	sec := t.Of(k)
	if !t.Serves(k) {
		return false
	}
	if cell, ok := t.cfg.Arena.Find(k); ok {
		if cur, bound, closed := cell.Load(); !closed && cur < bound {
			return true
		}
	}
	sec.mu.Lock()
	defer sec.mu.Unlock()
	_, gap := sec.gaps[k]
	return gap && sec.phase == Serving
}

// UnderWay returns the key's in-flight range reservation, or nil if there is none.
func (sec *Section) UnderWay(k terms.Key) storelink.Item {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if r := sec.reservations[k]; r != nil && r.carrier != nil {
		return r.carrier
	}
	return nil
}
