package arena

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// TakeResult is the outcome of Take.
type TakeResult uint8

const (
	// TakeOK means that the numbers were issued to the caller.
	TakeOK TakeResult = iota + 1
	// TakeEmpty means that fewer than n numbers remain below the bound, so the key needs a range
	// reservation.
	TakeEmpty
	// TakeClosed means that the key is being released or was released, and must be reserved from
	// StoreSvr again.
	TakeClosed
)

func (r TakeResult) String() string {
	switch r {
	case TakeOK:
		return "ok"
	case TakeEmpty:
		return "empty"
	case TakeClosed:
		return "closed"
	}
	return fmt.Sprintf("take(%d)", uint8(r))
}

// Cell is the counter of one key. It is a small value that is valid only while the caller holds the
// Guard under which it was found.
//
//	word 0: [closed:1][check:15][cur, low 48 bits]   0 = unused
//	word 1: [parity:1][max:63]
//
// The high bits of cur are derived from max, because max − cur < 2^48. Take issues numbers with a
// compare-and-swap of word 0 alone, so setting the closed bit stops all callers. Take reads word 0
// before word 1. Because max only increases while the cell is open, a successful swap implies cur
// ≤ max.
type Cell struct {
	w    *[2]atomic.Uint64
	salt uint64
	own  *cellOwner
}

// cellOwner holds the state shared by all cells of an arena.
type cellOwner struct {
	// writers holds the striped locks that serialize all cell updates except Take.
	writers [cellStripes]struct {
		sync.Mutex
		_ [56]byte
	}
	bugs    Bugs
	intents atomic.Pointer[[]atomic.Uint64] // one intent record per lock stripe
	// stored is a test hook that runs after every write outside Take, so that tests can inspect the
	// state that a crash at that point would leave.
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

// Take issues n consecutive numbers, which directly follow the key's last number. It returns the
// first of them and how many numbers remain below the bound. If too few remain, or n is 0, Take
// returns TakeEmpty, still with the remaining count.
func (c Cell) Take(n uint64) (first, left terms.Seq, r TakeResult) {
	for {
		w := c.w[0].Load()
		if w == 0 || w&flagBit != 0 {
			return 0, 0, TakeClosed
		}
		cur := w & valueMask
		if w>>valueBits != check15(cur, c.salt) {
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

// awaitNote yields while another goroutine stores a request's record for this cell (see Note). The
// wait is short, because that takes only a few writes and no further lock.
func (c Cell) awaitNote(w uint64) {
	if !isPending(w, c.salt) {
		c.corrupt(w)
	}
	runtime.Gosched()
}

// corrupt panics, because a corrupt cell must never issue a number.
func (c Cell) corrupt(w uint64) {
	panic(&CorruptCellError{Word: w, Salt: c.salt})
}

// Load reads the cell. For an uninitialized key, both cur and max are 0.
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

// Extend applies a range reservation from StoreSvr. It increases the key's last number to at least
// floor, and then the key's bound to at least the given bound. If the cell is closed, Extend
// changes nothing and returns false.
func (c Cell) Extend(floor, bound terms.Seq) bool {
	defer c.lock().Unlock()
	_, ok := c.extend(floor, bound, 0, nil)
	return ok
}

// ExtendTake performs Extend and Take atomically for an uninitialized key, so that no other caller
// gets the numbers directly above floor. It issues nothing and returns 0 if the cell is closed or
// fewer than n numbers lie below the bound.
func (c Cell) ExtendTake(floor, bound terms.Seq, n uint64) (first terms.Seq) {
	return c.ExtendTakeNoted(floor, bound, n, nil)
}

// extend applies a range reservation. If the cell was uninitialized, no concurrent Take is
// possible, so extend also issues the n numbers above floor and returns the first. Otherwise it
// returns 0.
func (c Cell) extend(floor, bound terms.Seq, n uint64, note *Note) (first terms.Seq, ok bool) {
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
	// StoreSvr's floor covers every issued number, so cur can be discarded temporarily. While max
	// is 0, Take issues nothing, and a crash leaves an uninitialized key.
	if max != 0 {
		c.setMax(maxUnknown)
		for !c.w[0].CompareAndSwap(w, seal(uint64(floor), false, c.salt)) {
			// A concurrent Take that read the old max won the race and may have moved cur past
			// floor, so compare floor with the new cur.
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
// before sending the key's release. Close is idempotent.
func (c Cell) Close() (cur terms.Seq) {
	defer c.lock().Unlock()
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

// clear marks the cell unused. The cell is valid after each write, in case of a crash.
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

// clampBound keeps max − cur < 2^48. Serving less than the bound allows is always safe.
func clampBound(cur, bound terms.Seq) terms.Seq {
	bound = min(bound, terms.MaxSeq)
	if bound > cur && bound-cur > valueMask {
		return cur + valueMask
	}
	return bound
}

// Guard tracks the readers that may still be using a cell, for epoch-based memory reclamation. A
// reader enters before it looks up a cell and exits when it is done, which costs two atomic
// operations on its own stripe. A writer that has made memory unreachable waits for the readers
// that entered earlier.
//
// Each reader is counted in one of two phases. The inactive phase gets no new readers, except those
// that read the phase just before it switched, so it drains, and then the phases switch. All
// readers that entered before a stamp taken at turn t have exited by turn t+2, because every stripe
// of both phases was seen empty after the stamp.
type Guard struct {
	turn    atomic.Uint64
	waiting atomic.Int32
	stripes [guardStripes]guardStripe

	mu     sync.Mutex    // serializes phase switches and stamps
	waiter chan struct{} // semaphore that lets one goroutine at a time wait on notify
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

// stamp returns the number of phase switches so far. Pass it to Guard.passed to learn whether the
// current readers have exited.
func (g *Guard) stamp() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.turn.Load()
}

// passed reports whether all readers that entered before the stamp have exited. It switches the
// phases as far as the remaining readers allow.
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

// Guard returns the guard that readers must hold around Find and every use of the Cell.
func (a *Arena) Guard() *Guard { return a.guard }
