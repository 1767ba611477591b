package arena

import (
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Note describes a deduplication record to store together with an allocation. After a crash, either
// both took effect or neither did. The steps are:
//
//  1. A recovery entry (Intent) is written with the key, numbers and record data.
//  2. The counter is flagged as pending, which blocks other allocations.
//  3. The Commit callback stores the record.
//  4. The counter is advanced and its flag cleared.
//  5. The recovery entry is cleared.
//
// If the next process finds a flagged counter, it resumes at step 3. Other recovery entries are
// ignored. All steps run under a striped lock, so one entry per stripe is enough.
type Note struct {
	Key terms.Key
	// Data is the content of the deduplication record. Crash recovery rebuilds the record from it.
	Data [3]uint64
	// Commit stores the record. It must not fail, so the caller allocates the record's memory
	// beforehand.
	Commit func(first terms.Seq)
}

// Intent is a crash recovery entry. It describes an allocation whose deduplication record may not
// have been stored yet. See Note.
type Intent struct {
	Key   terms.Key
	First terms.Seq
	N     uint64
	Data  [3]uint64
}

// Each crash recovery entry (Intent) takes eight 64-bit words:
//
//	word 0: [checksum:32][space ID:16][the constant 1:16], or 0 if unused
//	words 1–2: Key
//	words 3–7: N, First, Data
const (
	intentWords = 8
	intentBytes = cellStripes * intentWords * 8
)

type intent = [intentWords]atomic.Uint64

func (n *Note) writeIntent(c Cell, first terms.Seq, count uint64) {
	w := c.own.intent(c.stripe())
	w[0].Store(0)
	w[1].Store(n.Key.Hi)
	w[2].Store(n.Key.Lo)
	w[3].Store(count)
	w[4].Store(uint64(first))
	for i, d := range n.Data {
		w[5+i].Store(d)
	}
	low := uint64(n.Key.Space)<<16 | 1
	w[0].Store(checkIntent(w, low)<<32 | low)
	c.own.afterWrite()
}

func (n *Note) clearIntent(c Cell) {
	c.own.intent(c.stripe())[0].Store(0)
	c.own.afterWrite()
}

// intent returns a lock stripe's recovery entry. The caller must hold the Guard.
func (o *cellOwner) intent(stripe int) *intent {
	return (*intent)((*o.intents.Load())[stripe*intentWords:])
}

func checkIntent(w *intent, low uint64) uint64 {
	sum := uint64(0)
	for i := 1; i < intentWords; i++ {
		sum = sum*mulLo + w[i].Load()
	}
	return check32(sum, low, intentSalt)
}

const intentSalt = 0x1e7e

// readIntent decodes a recovery entry and reports whether it is intact. An empty entry has N = 0.
func readIntent(w *intent) (in Intent, ok bool) {
	head := w[0].Load()
	if head == 0 {
		return Intent{}, true
	}
	low := head & 0xFFFFFFFF
	in = Intent{
		Key:   terms.Key{Space: terms.SpaceID(low >> 16), Hi: w[1].Load(), Lo: w[2].Load()},
		N:     w[3].Load(),
		First: terms.Seq(w[4].Load()),
		Data:  [3]uint64{w[5].Load(), w[6].Load(), w[7].Load()},
	}
	return in, low&0xFFFF == 1 && in.N != 0 && checkIntent(w, low)<<32|low == head
}

// TakeNoted issues n numbers and atomically stores their deduplication record. The caller must hold
// the Guard.
func (c Cell) TakeNoted(n uint64, note *Note) (first, left terms.Seq, r TakeResult) {
	defer c.lock().Unlock()
	return c.takeNoted(n, note)
}

func (c Cell) takeNoted(n uint64, note *Note) (first, left terms.Seq, r TakeResult) {
	for {
		w, m := c.w[0].Load(), c.w[1].Load()
		cur, max, closed := c.decode(w, m)
		switch {
		case w == 0 || closed:
			return 0, 0, TakeClosed
		case n-1 >= uint64(max-cur):
			return 0, max - cur, TakeEmpty
		}
		first = cur + 1
		note.writeIntent(c, first, n)
		if !c.w[0].CompareAndSwap(w, sealPending(uint64(cur), c.salt)) {
			continue // a concurrent allocation won the race
		}
		c.own.afterWrite()
		note.Commit(first)
		c.setCur(seal(uint64(cur)+n, false, c.salt))
		note.clearIntent(c)
		return first, max - cur - terms.Seq(n), TakeOK
	}
}

// ReserveTakeNoted is like ReserveTake, but also atomically stores a deduplication record, if one is
// given.
func (c Cell) ReserveTakeNoted(floor, bound terms.Seq, n uint64, note *Note) (first terms.Seq) {
	defer c.lock().Unlock()
	first, ok := c.reserve(floor, bound, n, note)
	switch { // if the key was already initialized, issue the numbers in the normal way
	case !ok || first != 0:
	case note == nil:
		first, _, _ = c.Take(n)
	default:
		first, _, _ = c.takeNoted(n, note)
	}
	return first
}

// settle finishes an allocation that a crash interrupted: it stores the deduplication record and
// advances the counter. If the callback fails or is nil, the numbers remain unissued.
func (c Cell) settle(in Intent, commit func(Intent) error) error {
	defer c.lock().Unlock()
	w := c.w[0].Load()
	if !isPending(w, c.salt) {
		return nil
	}
	cur, max, _ := c.decode(w, c.w[1].Load())
	next := w & valueMask
	var err error
	if commit != nil && max != 0 && in.First == cur+1 && in.N <= uint64(max-cur) {
		if err = commit(in); err == nil {
			next += in.N
		}
	}
	c.setCur(seal(next, false, c.salt))
	return err
}

// Records manages the arena pages that hold the deduplication cache. A section's pages are freed
// together with its keys. The caller defines the page format and must detect partly written
// records. Every method except OnAdopt and Clock requires the caller to hold the Guard.
type Records struct {
	arena   *Arena
	resumed func(sections uint32)
	commit  func(Intent) error
}

// Page holds 4096 bytes of one section's deduplication records.
type Page struct {
	Words      *[PageWords]atomic.Uint64
	section    terms.Section
	slot       uint32
	generation uint64
}

// PageWords is the number of words in a Page.
const PageWords = pageWords

// OnAdopt registers two crash recovery callbacks for Arena.Adopt to run. The first runs once, when
// recovery starts. The second stores the deduplication record of each allocation that the crash
// interrupted.
func (r *Records) OnAdopt(resumed func(sections uint32), commit func(Intent) error) {
	r.arena.mu.Lock()
	defer r.arena.mu.Unlock()
	r.resumed, r.commit = resumed, commit
}

// settle completes or discards the allocations that were interrupted when the previous process
// crashed.
func (r *Records) settle(m *mapping) {
	defer m.guard.Enter().Exit()
	if r.resumed != nil {
		r.resumed(m.header.sections)
	}
	for i := range cellStripes {
		w := m.owner.intent(i)
		in, _ := readIntent(w)
		if in.N == 0 {
			continue
		}
		if c, ok := m.find(in.Key); ok {
			if err := c.settle(in, r.commit); err != nil {
				r.arena.log.Warn("a request ID could not be recorded; new numbers are issued for it", zap.Stringer("key", in.Key), zap.Error(err))
			}
		}
		w[0].Store(0)
	}
}

// Clock returns the time by which the records are dated. It continues across processes, and ignores the
// steps of the wall clock since the arena was reset.
func (r *Records) Clock() clock.Steady {
	if m := r.arena.mem.Load(); m != nil {
		return m.clock
	}
	return clock.Steady{}
}

// Life returns the section's generation number, or 0 if the arena is not ready. The number changes
// whenever the section's content is discarded or reloaded. A caller that sees a new number must
// stop using the pages it got earlier.
func (r *Records) Life(s terms.Section) uint64 {
	sec, err := r.arena.mem.Load().section(s)
	if err != nil {
		return 0
	}
	return sec.generation.Load()
}

// Take allocates a zeroed page for the section. It returns a *FullError if no page is available.
func (r *Records) Take(s terms.Section) (*Page, error) {
	m := r.arena.mem.Load()
	sec, err := m.section(s)
	if err != nil {
		return nil, err
	}
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if epoch, _ := sec.state(); epoch == 0 {
		return nil, errNotOpen(s)
	}
	if err := m.pool.checkRecordShare(r.arena.wantedBytes); err != nil {
		return nil, err
	}
	slot, mem, err := m.pool.take(dirEntry{kind: kindRecords, no: uint64(s)})
	if err != nil {
		return nil, err
	}
	p := &Page{Words: mem, section: s, slot: slot, generation: sec.generation.Load()}
	sec.records = append(sec.records, p)
	return p, nil
}

// Give frees a page. It ignores a page that was already freed with its section.
func (r *Records) Give(p *Page) {
	m := r.arena.mem.Load()
	if sec, err := m.section(p.section); err == nil && sec.dropRecords(p) {
		m.pool.give(p.slot)
	}
}

// Move zeroes a page and reassigns it to the given section, so that pages can be recycled when the
// arena is full. The page must have no readers, and p must not be used afterwards. Move returns nil
// if the page was already freed.
func (r *Records) Move(p *Page, to terms.Section) *Page {
	m := r.arena.mem.Load()
	from, err := m.section(p.section)
	if err != nil {
		return nil
	}
	dest, err := m.section(to)
	if err != nil || !from.dropRecords(p) {
		return nil
	}
	dest.mu.Lock()
	defer dest.mu.Unlock()
	if epoch, _ := dest.state(); epoch == 0 {
		m.pool.give(p.slot)
		return nil
	}
	m.pool.renew(p.slot, dirEntry{kind: kindRecords, no: uint64(to)})
	q := &Page{Words: p.Words, section: to, slot: p.slot, generation: dest.generation.Load()}
	dest.records = append(dest.records, q)
	return q
}

// Pages returns the section's pages and their generation number (see Life).
func (r *Records) Pages(s terms.Section) (pages []*Page, life uint64) {
	sec, err := r.arena.mem.Load().section(s)
	if err != nil {
		return nil, 0
	}
	sec.mu.Lock()
	defer sec.mu.Unlock()
	return slices.Clone(sec.records), sec.generation.Load()
}

func sinceSalt(s terms.Section) uint64 { return uint64(s)*mulLo + mulSpace }

// Since returns the time, in Unix ms, after which all of the section's request IDs are recorded. It
// returns 0 if NoteSince has not set that time.
func (r *Records) Since(s terms.Section) uint64 {
	sec, err := r.arena.mem.Load().section(s)
	if err != nil {
		return 0
	}
	w := sec.since.Load()
	if w == 0 {
		return 0
	}
	ms, _, _ := unseal(w, sinceSalt(s))
	return ms
}

// NoteSince stores the time, in Unix ms, after which all of the section's request IDs are recorded.
func (r *Records) NoteSince(s terms.Section, ms uint64) {
	if sec, err := r.arena.mem.Load().section(s); err == nil {
		sec.since.Store(seal(ms, false, sinceSalt(s)))
	}
}

func (s *section) dropRecords(p *Page) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.records, p)
	if i < 0 || s.generation.Load() != p.generation {
		return false
	}
	s.records = slices.Delete(s.records, i, i+1)
	return true
}
