package arena

import (
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Note ties a record kept elsewhere in the arena (a request id and the numbers it
// got) to the taking of the numbers, so that a process that dies in between leaves
// both or neither:
//
//  1. the intent is stored: key, numbers, and what the record needs;
//  2. the cell becomes pending: from here the numbers are nobody else's;
//  3. Commit stores the record;
//  4. cur moves past the numbers, and the cell is no longer pending;
//  5. the intent is dropped.
//
// A pending cell found by the next process is carried through from step 3; an
// intent without one is void, or done. Steps 1 to 5 run under the lock that all
// other changes of the cell take, so a cell has one intent at most, and an intent
// has a fixed place per lock. Takers without a note that meet a pending cell yield
// until it is done.
type Note struct {
	Key terms.Key
	// Data is what Commit needs if the next process has to call it.
	Data [3]uint64
	// Commit stores the record. It must not fail: reserve its place before.
	Commit func(first terms.Seq)
}

// Intent is a Note whose process died before its end, with the numbers that are its own.
type Intent struct {
	Key   terms.Key
	First terms.Seq
	N     uint64
	Data  [3]uint64
}

// An intent in memory:
//
//	word 0: [check:32][space:16][1:16]   0 = none
//	word 1, 2: the key    word 3: n    word 4: first    word 5–7: data
const (
	intentWords = 8
	intentBytes = cellStripes * intentWords * 8
)

type intent = [intentWords]atomic.Uint64

func (n *Note) intend(c Cell, first terms.Seq, count uint64) {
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
	c.own.note()
}

func (n *Note) done(c Cell) {
	c.own.intent(c.stripe())[0].Store(0)
	c.own.note()
}

// intent is the place of a stripe. The arena cannot be reset meanwhile: the caller holds the guard.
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

// readIntent reports ok false for what no process can have left, and a zero N for none.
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

// TakeNoted is Take with a note. Hold the Guard over this call.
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
		note.intend(c, first, n)
		if !c.w[0].CompareAndSwap(w, sealPending(uint64(cur), c.salt)) {
			continue // a taker without a note was faster
		}
		c.own.note()
		note.Commit(first)
		c.setCur(seal(uint64(cur)+n, false, c.salt))
		note.done(c)
		return first, max - cur - terms.Seq(n), TakeOK
	}
}

// ExtendTakeNoted is ExtendTake with a note (nil: without).
func (c Cell) ExtendTakeNoted(floor, bound terms.Seq, n uint64, note *Note) (first terms.Seq) {
	defer c.lock().Unlock()
	first, ok := c.extend(floor, bound, n, note)
	switch { // a key that was served already: as anyone takes
	case !ok || first != 0:
	case note == nil:
		first, _, _ = c.Take(n)
	default:
		first, _, _ = c.takeNoted(n, note)
	}
	return first
}

// settle carries a dead process's intent through, if its cell is pending and commit
// (nil: nobody keeps records) succeeds; else the numbers were never anyone's.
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

// Records are pages beside the counters for what is kept of single takings (the request-id
// window). Those of a section live and die with its keys. What is in a page, and how a torn
// record is told, is its user's affair. Hold the Guard over all calls but OnAdopt.
type Records struct {
	arena *Arena
	// See OnAdopt. The arena's lock guards them.
	resumed func(sections uint32)
	commit  func(Intent) error
}

// Page is 4096 bytes for records of one section.
type Page struct {
	Words   *[PageWords]atomic.Uint64
	section terms.Section
	slot    uint32
	life    uint64
}

// PageWords is how many words a Page has.
const PageWords = pageWords

// OnAdopt has resumed called by Adopt, before it returns, and then commit for each
// Note of the dead process that was on its way; see Note. Call it before Adopt.
func (r *Records) OnAdopt(resumed func(sections uint32), commit func(Intent) error) {
	r.arena.mu.Lock()
	defer r.arena.mu.Unlock()
	r.resumed, r.commit = resumed, commit
}

// settle finishes or voids what the dead process was noting.
func (r *Records) settle(m *memory) {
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

// Life identifies what the section holds now: it changes with OpenSection,
// FreeSection, Reset and Adopt. Pages of an earlier life may be used only under a
// Guard entered while it lasted. 0: the arena is not ready.
func (r *Records) Life(s terms.Section) uint64 {
	sec, err := r.arena.mem.Load().section(s)
	if err != nil {
		return 0
	}
	return sec.life.Load()
}

// Take gives the section a zeroed page; *FullError if there is none.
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
	p := &Page{Words: mem, section: s, slot: slot, life: sec.life.Load()}
	sec.records = append(sec.records, p)
	return p, nil
}

// Give takes a page back; one of an earlier life is gone already.
func (r *Records) Give(p *Page) {
	m := r.arena.mem.Load()
	if sec, err := m.section(p.section); err == nil && sec.dropRecords(p) {
		m.pool.give(p.slot)
	}
}

// Move empties a page and gives it to another section (or the same one anew),
// for users who are short of pages. The old *Page must not be used any more, and
// nobody may be using its memory. nil: it was gone already.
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
	q := &Page{Words: p.Words, section: to, slot: p.slot, life: dest.life.Load()}
	dest.records = append(dest.records, q)
	return q
}

// Pages lists the section's pages and tells the life they are of.
func (r *Records) Pages(s terms.Section) (pages []*Page, life uint64) {
	sec, err := r.arena.mem.Load().section(s)
	if err != nil {
		return nil, 0
	}
	sec.mu.Lock()
	defer sec.mu.Unlock()
	return slices.Clone(sec.records), sec.life.Load()
}

func sinceSalt(s terms.Section) uint64 { return uint64(s)*mulLo + mulSpace }

// Since is from when on the section's records are complete, in Unix ms, as last noted in
// this life; 0: not said.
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

// NoteSince persists it.
func (r *Records) NoteSince(s terms.Section, ms uint64) {
	if sec, err := r.arena.mem.Load().section(s); err == nil {
		sec.since.Store(seal(ms, false, sinceSalt(s)))
	}
}

// dropRecords takes a page out of the section's list, if it is still there.
func (s *section) dropRecords(p *Page) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.records, p)
	if i < 0 || s.life.Load() != p.life {
		return false
	}
	s.records = slices.Delete(s.records, i, i+1)
	return true
}
