package arena

import (
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// GapEnd remembers where the last gap of a key ends, so that most readers need not ask the stores. It lives on the
// heap, and is forgotten whenever the key's counter is placed at a floor.
//
// That one rule is enough. Taking numbers never enters a gap, so a counter passes one only by being placed above it,
// after the stores have recorded it. A GapEnd that is still remembered was therefore made after that, and the read
// that it was set from has seen the gap.
type GapEnd struct {
	key terms.Key
	end atomic.Uint64
}

const (
	// The GapEnds may use as much memory as one part in gapEndShare of the arena's limit.
	gapEndShare = 16
	// gapEndBytes includes the entry in the map.
	gapEndBytes = 64
)

// Set notes the end of the key's last gap, or 0 if it has none. The read from the stores must have begun after
// Arena.GapEnd returned.
func (g *GapEnd) Set(end terms.Seq) { g.end.Store(uint64(end)) }

// GapEnd returns the place for what the next read from the stores says about a key.
func (a *Arena) GapEnd(k terms.Key) *GapEnd {
	c := Cell{salt: saltOf(k), own: a.owner}
	defer c.lock().Unlock()
	w := &a.owner.writers[c.stripe()]
	if g := w.gapEnds[c.salt]; g != nil && g.key == k {
		return g
	}
	if w.gapEnds == nil {
		w.gapEnds = map[uint64]*GapEnd{}
	}
	if int64(len(w.gapEnds)) >= a.opts.MaxBytes/(gapEndShare*gapEndBytes*cellStripes) {
		for random := range w.gapEnds {
			delete(w.gapEnds, random)
			break
		}
	}
	g := &GapEnd{key: k}
	g.Set(terms.MaxSeq)
	w.gapEnds[c.salt] = g
	return g
}

// PastGaps reports whether no gap lies between last and a value that the caller has read from the key's cell.
// It returns false if that is unknown.
func (a *Arena) PastGaps(k terms.Key, last terms.Seq) bool {
	c := Cell{salt: saltOf(k), own: a.owner}
	defer c.lock().Unlock()
	g := a.owner.writers[c.stripe()].gapEnds[c.salt]
	return g != nil && g.key == k && uint64(last) >= g.end.Load()
}

// forgetGapEnd precedes each placing of the counter. The caller must hold the cell's lock.
func (c Cell) forgetGapEnd() {
	if !c.own.bugs.KeepGapEnds {
		delete(c.own.writers[c.stripe()].gapEnds, c.salt)
	}
}
