package arena

import "github.com/seqsvr/seqsvr/internal/terms"

// Reopen makes a closed key serve again, as if it had been released and reserved anew. The arena
// keeps the counter even if the process is killed during Reopen, so that tests without a store can
// continue.
func (c Cell) Reopen(floor, bound terms.Seq) {
	defer c.lock().Unlock()
	w := c.w[0].Load()
	if w == 0 {
		return
	}
	cur, was, closed := c.decode(w, c.w[1].Load())
	if closed && (was == 0 || floor > cur) {
		c.setMax(maxUnknown)
		c.setCur(seal(uint64(max(floor, cur)), false, c.salt))
		closed = false
	}
	if !closed {
		c.extend(floor, bound, 0, nil)
		return
	}
	// The cell is closed, so max can be written first and the counter is never lost.
	c.setMax(sealMax(uint64(max(clampBound(cur, bound), cur))))
	c.setCur(seal(uint64(cur), false, c.salt))
}
