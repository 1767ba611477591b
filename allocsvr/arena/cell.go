package arena

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// TakeResult is the outcome of Cell.Take.
type TakeResult uint8

const (
	// TakeOK means that the numbers were issued to the caller.
	TakeOK TakeResult = iota + 1
	// TakeEmpty means that too few reserved numbers remain, so the caller must reserve more.
	TakeEmpty
	// TakeClosed means that this node has stopped serving the key, so the caller must acquire it
	// from the stores again.
	TakeClosed
)

// Cell is a handle to one key's counter: its last issued number (cur) and the highest number
// reserved for it (max). The handle is valid only until the caller exits the Guard.
//
//	word 0: [closed:1][checksum:15][low 48 bits of cur], or 0 if unused
//	word 1: [parity:1][max:63]
//
// A max of 0 means that the key is not loaded yet. Loading writes max last, so a crash cannot leave
// the key half loaded. The high bits of cur follow from max, which exceeds it by less than 2^48.
//
// Take reads word 0, then word 1, and updates word 0 by compare-and-swap. The swap fails if the
// cell was closed in the meantime. It cannot move cur past max, because an open cell's max never
// decreases.
type Cell struct {
	w    *[2]atomic.Uint64
	salt uint64
	own  *cellOwner
}

// cellOwner holds the state shared by all cells of an arena.
type cellOwner struct {
	// writers holds the striped locks that serialize all counter updates except Cell.Take.
	writers [cellStripes]struct {
		sync.Mutex
		gapEnds map[uint64]*GapEnd // by salt
		_       [48]byte
	}
	bugs    Bugs
	intents atomic.Pointer[[]atomic.Uint64] // one crash recovery entry per lock stripe
	// The stored hook lets tests simulate a crash after each write, except those of Cell.Take.
	stored func()
}

func (o *cellOwner) afterWrite() {
	if o.stored != nil {
		o.stored()
	}
}

const cellStripes = 64

func (c Cell) stripe() int { return int((c.salt * mulValue) >> 58) }

func (c Cell) lock() *sync.Mutex {
	mu := &c.own.writers[c.stripe()].Mutex
	mu.Lock()
	return mu
}

// Take issues the key's next n numbers. It returns the first of them and how many reserved numbers
// remain. If too few remain, or n is 0, it returns TakeEmpty and the remaining count.
func (c Cell) Take(n uint64) (first, left terms.Seq, r TakeResult) {
	for {
		w := c.w[0].Load()
		if w == 0 || w&flagBit != 0 {
			return 0, 0, TakeClosed
		}
		cur := w & valueMask
		if w>>valueBits != check15(cur, c.salt) {
			if isGap(w, c.salt) {
				return 0, 0, TakeEmpty
			}
			c.awaitNote(w)
			continue
		}
		bound := c.w[1].Load() & maxMask
		rest := (bound - cur) & valueMask
		if rest > bound { // max is 0, so the key is uninitialized
			return 0, 0, TakeEmpty
		}
		if n-1 >= rest {
			return 0, terms.Seq(rest), TakeEmpty
		}
		next := (cur + n) & valueMask
		if c.w[0].CompareAndSwap(w, check15(next, c.salt)<<valueBits|next) {
			return terms.Seq(bound - rest + 1), terms.Seq(rest - n), TakeOK
		}
	}
}

// awaitNote yields while another goroutine records a request ID for this counter. The wait is
// short, because recording takes only a few writes and no further lock.
func (c Cell) awaitNote(w uint64) {
	if !isPending(w, c.salt) {
		c.corrupt(w)
	}
	runtime.Gosched()
}

func (c Cell) corrupt(w uint64) {
	panic(&CorruptCellError{Word: w, Salt: c.salt})
}

// Load returns the last issued number and the reserved upper bound. Both are 0 for an uninitialized
// key.
func (c Cell) Load() (cur, max terms.Seq, closed bool) {
	for {
		w := c.w[0].Load()
		m := c.w[1].Load()
		if c.w[0].Load() != w {
			continue
		}
		return c.decode(w, m)
	}
}

func (c Cell) decode(w, m uint64) (cur, max terms.Seq, closed bool) {
	if w == 0 {
		return 0, 0, false
	}
	value, closed, ok := unseal(w, c.salt)
	if !ok && isGap(w, c.salt) {
		return 0, 0, false
	}
	if !ok && !isPending(w, c.salt) {
		c.corrupt(w)
	}
	bound := m & maxMask
	if bound == 0 {
		return 0, 0, closed
	}
	rest := (bound - value) & valueMask
	if rest > bound {
		c.corrupt(w)
	}
	return terms.Seq(bound - rest), terms.Seq(bound), closed
}

// Reserve applies a range reservation, which lets the key issue the numbers from floor+1 to bound.
// It never lowers the counter. If the cell is closed, it changes nothing and returns false.
func (c Cell) Reserve(floor, bound terms.Seq) bool {
	defer c.lock().Unlock()
	_, ok := c.reserve(floor, bound, 0, nil)
	return ok
}

// ReserveTake applies a key's first reservation and issues its first n numbers in one atomic step,
// so that no other caller gets them. It returns 0 if the cell is closed or fewer than n numbers are
// reserved.
func (c Cell) ReserveTake(floor, bound terms.Seq, n uint64) (first terms.Seq) {
	return c.ReserveTakeNoted(floor, bound, n, nil)
}

// reserve applies a range reservation. If it is the key's first reservation, extend also issues n
// numbers and returns the first of them. Otherwise it returns 0.
func (c Cell) reserve(floor, bound terms.Seq, n uint64, note *Note) (first terms.Seq, ok bool) {
	c.dropGap()
	w, m := c.w[0].Load(), c.w[1].Load()
	cur, max, closed := c.decode(w, m)
	if w == 0 || closed {
		return 0, false
	}
	if max != 0 && floor <= cur {
		if bound = clampBound(cur, bound); bound > max {
			c.setMax(sealMax(uint64(bound)))
		}
		return 0, true
	}
	c.forgetGapEnd()
	// Move the counter up to the start of the new range. Set the upper bound to 0 first, so that no
	// number is issued during the move, even after a crash.
	if max != 0 {
		c.setMax(maxUnknown)
		for !c.w[0].CompareAndSwap(w, seal(uint64(floor), false, c.salt)) {
			// A concurrent allocation changed the counter. Reload it, so that the retry never
			// lowers it.
			w = c.w[0].Load()
			if cur, _, _ = c.decode(w, m); cur >= floor {
				floor = cur
			}
		}
		c.setMax(sealMax(uint64(clampBound(floor, bound))))
		return 0, true
	}
	bound = clampBound(floor, bound)
	if n != 0 {
		if bound < floor || n > uint64(bound-floor) {
			n = 0
		} else {
			first = floor + 1
		}
	}
	if bound < floor {
		bound = floor
	}
	if note != nil && n != 0 {
		note.writeIntent(c, first, n)
		c.setCur(sealPending(uint64(floor), c.salt))
		c.setMax(sealMax(uint64(bound)))
		note.Commit(first)
		c.setCur(seal(uint64(floor)+n, false, c.salt))
		note.clearIntent(c)
		return first, true
	}
	c.setCur(seal(uint64(floor)+n, false, c.salt))
	c.setMax(sealMax(uint64(bound)))
	return first, true
}

// Close permanently stops the cell from issuing numbers and returns the last number issued. Call it
// before returning the key to the stores. Close is idempotent.
func (c Cell) Close() (cur terms.Seq) {
	defer c.lock().Unlock()
	c.dropGap()
	for {
		w, m := c.w[0].Load(), c.w[1].Load()
		cur, _, closed := c.decode(w, m)
		if w == 0 || closed {
			return cur
		}
		if c.own.bugs.CloseWithoutBit {
			c.setMax(sealMax(uint64(cur)))
			return cur
		}
		if c.w[0].CompareAndSwap(w, seal(w&valueMask, true, c.salt)) {
			return cur
		}
	}
}

func (c Cell) setCur(w uint64) {
	c.w[0].Store(w)
	c.own.afterWrite()
}

func (c Cell) setMax(m uint64) {
	c.w[1].Store(m)
	c.own.afterWrite()
}

// clear marks the cell unused. The order of writes keeps it valid if the process crashes.
func (c Cell) clear() {
	defer c.lock().Unlock()
	c.setMax(maxUnknown)
	c.setCur(0)
	c.setMax(0)
}

func (c Cell) markUsed() {
	defer c.lock().Unlock()
	c.setMax(maxUnknown)
	c.setCur(seal(0, false, c.salt))
}

// clampBound limits the reserved range to less than 2^48 numbers. A smaller range is always safe.
func clampBound(cur, bound terms.Seq) terms.Seq {
	bound = min(bound, terms.MaxSeq)
	if bound > cur && bound-cur > valueMask {
		return cur + valueMask
	}
	return bound
}

// Guard implements epoch-based memory reclamation. A reader enters before it looks up a counter and
// exits when it is done, at the cost of two atomic operations. Before reusing memory, a writer
// waits for the readers that entered earlier.
//
// Readers are counted in two alternating phases. New readers join the active phase, and the phases
// switch once the inactive one is empty. A reader that races with a switch may still join the
// inactive phase. A writer therefore waits for two switches, after which both phases have been seen
// empty.
type Guard struct {
	turn    atomic.Uint64
	waiting atomic.Int32
	stripes [guardStripes]guardStripe

	mu     sync.Mutex    // serializes phase switches with Guard.stamp
	waiter chan struct{} // lets only one goroutine at a time receive from the notify channel
	notify chan struct{}
}

const guardStripes = 64

type guardStripe struct {
	inside [2]atomic.Int64
	_      [112]byte
}

// NewGuard returns a Guard with no readers.
func NewGuard() *Guard {
	return &Guard{waiter: make(chan struct{}, 1), notify: make(chan struct{}, 1)}
}

// Token represents one reader's entry into a Guard.
type Token struct {
	g      *Guard
	inside *atomic.Int64
	stripe uint8
}

// Stripe returns an index in [0, 64) that usually differs between concurrent readers. Callers use
// it to shard their own counters.
func (t Token) Stripe() int { return int(t.stripe) }

// Enter registers a reader. The caller must call Exit on the Token, from any goroutine.
func (g *Guard) Enter() Token {
	stripe := region.StackHint() * mulValue >> 52 % guardStripes
	n := &g.stripes[stripe].inside[g.turn.Load()&1]
	n.Add(1)
	return Token{g, n, uint8(stripe)}
}

// Exit unregisters the reader. Cells found since Enter must not be used afterwards.
func (t Token) Exit() {
	if t.inside.Add(-1) == 0 && t.g.waiting.Load() != 0 {
		select {
		case t.g.notify <- struct{}{}:
		default: // a notification is already pending
		}
	}
}

// Wait blocks until all readers that entered before the call have exited. It must not be called
// between Enter and Exit.
func (g *Guard) Wait(ctx context.Context) error {
	stamp := g.stamp()
	select {
	case g.waiter <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-g.waiter }()
	g.waiting.Add(1)
	defer g.waiting.Add(-1)
	for !g.passed(stamp) {
		select {
		case <-g.notify:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// stamp returns a logical timestamp to pass to Guard.passed.
func (g *Guard) stamp() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.turn.Load()
}

// Reports, without blocking, whether all readers that were active when the stamp was taken have
// exited. The call also switches the Guard's phase if it can.
func (g *Guard) passed(stamp uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.turn.Load() < stamp+2 {
		old := (g.turn.Load() + 1) & 1
		for i := range g.stripes {
			if g.stripes[i].inside[old].Load() != 0 {
				return false
			}
		}
		g.turn.Add(1)
	}
	return true
}

// Guard returns the guard that readers must hold while they look up or use a counter.
func (a *Arena) Guard() *Guard { return a.guard }
