package arena

import "github.com/seqsvr/seqsvr/internal/terms"

// Reopen lets a stopped counter issue numbers again. The counter survives a crash during the call,
// so tests need no store to recover it.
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
		c.reserve(floor, bound, 0, nil)
		return
	}
	c.setMax(sealMax(uint64(max(clampBound(cur, bound), cur))))
	c.setCur(seal(uint64(cur), false, c.salt))
}
