package requestid

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// DefaultWindow is how long a request id is remembered unless its space says otherwise.
const DefaultWindow = 20 * time.Minute

// DefaultEntriesMax is the smallest default capacity in an arena that has the space: about 40 MB.
const DefaultEntriesMax = 1 << 20

// Options of a Window.
type Options struct {
	Arena *arena.Arena
	// EntriesMax bounds the records of all sections; 0 follows the arena's size. Records
	// come in pages of 127 that belong to one section, so a table for many sections
	// needs some more to be of use.
	EntriesMax int
	// FillPercent is how far a cache without EntriesMax may fill the arena, counters included; 0 is 80.
	FillPercent int
	// Window is for how long records are of use; 0 is DefaultWindow.
	Window time.Duration
	Logger *zap.Logger
}

// SpaceOptions is what differs for one space. The zero value of a field: nothing.
type SpaceOptions struct {
	Window time.Duration
	// EntriesMax bounds the records of the space's keys, within Options.EntriesMax.
	EntriesMax int
}

// limits is what holds for single spaces.
type limits struct {
	windowMS map[terms.SpaceID]uint64
	longest  uint64 // of all windows
	pagesMax map[terms.SpaceID]int
}

// Window is the request-id window of one AllocSvr. All methods may be called from
// any goroutine, and, but for New, none before the arena was Reset or Adopted.
type Window struct {
	arena    *arena.Arena
	records  *arena.Records
	log      *zap.Logger
	windowMS uint64
	pagesMax int // 0: see capacity
	limits   atomic.Pointer[limits]

	fillPercent int
	swept       atomic.Uint64 // Unix second of the last search for expired pages

	sectionsMu sync.RWMutex
	sections   []*section
	count      uint32 // sections of the resumed arena; used by keep only

	mu     sync.Mutex            // after any section's
	pages  map[terms.SpaceID]int // how many there are of each space
	live   int                   // and of all
	serial uint64                // of the newest
	// evictedUpTo is the time of the newest evicted record of each space.
	evictedUpTo map[terms.SpaceID]uint64
	// forgotten counts records dropped for want of room, before their time or after.
	forgotten atomic.Uint64
}

// NewWindow makes the window of an arena. Call it before the arena's Adopt.
func NewWindow(o Options) *Window {
	if o.FillPercent <= 0 {
		o.FillPercent = defaultFillPercent
	}
	if o.Window <= 0 {
		o.Window = DefaultWindow
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	t := &Window{
		arena: o.Arena, records: &o.Arena.Records, log: o.Logger,
		windowMS:    uint64(o.Window.Milliseconds()),
		pagesMax:    min(pagesFor(o.EntriesMax), indexPagesMax),
		fillPercent: o.FillPercent,
		evictedUpTo: make(map[terms.SpaceID]uint64),
		pages:       make(map[terms.SpaceID]int),
	}
	t.SetSpaces(nil)
	t.records.OnAdopt(t.resumed, t.keep)
	return t
}

// pagesFor is how many pages hold so many records.
func pagesFor(entries int) int { return (entries + pageEntries - 1) / pageEntries }

// SetSpaces says what differs for single spaces. Call it before the arena is Reset
// or Adopted, each time.
func (t *Window) SetSpaces(spaces map[terms.SpaceID]SpaceOptions) {
	l := &limits{windowMS: map[terms.SpaceID]uint64{}, longest: t.windowMS, pagesMax: map[terms.SpaceID]int{}}
	for id, o := range spaces {
		if o.Window > 0 {
			l.windowMS[id] = uint64(o.Window.Milliseconds())
			l.longest = max(l.longest, l.windowMS[id])
		}
		if o.EntriesMax > 0 {
			l.pagesMax[id] = pagesFor(o.EntriesMax)
		}
	}
	t.limits.Store(l)
}

func (t *Window) window(s terms.SpaceID) uint64 {
	if w, ok := t.limits.Load().windowMS[s]; ok {
		return w
	}
	return t.windowMS
}

func (t *Window) longest() uint64 { return t.limits.Load().longest }

func (t *Window) section(no terms.Section) *section {
	t.sectionsMu.RLock()
	if int(no) < len(t.sections) {
		defer t.sectionsMu.RUnlock()
		return t.sections[no]
	}
	t.sectionsMu.RUnlock()
	t.sectionsMu.Lock()
	defer t.sectionsMu.Unlock()
	for len(t.sections) <= int(no) {
		t.sections = append(t.sections, &section{t: t, no: terms.Section(len(t.sections))})
	}
	return t.sections[no]
}

// Kind is what Begin found.
type Kind uint8

const (
	// Miss: the request is new; it is the caller's to carry out with the Token.
	Miss Kind = iota + 1
	// Hit: it was answered before; First is the answer.
	Hit
	// Busy: it is being carried out. Look again when Original is closed.
	Busy
)

// Outcome of Begin.
type Outcome struct {
	Kind  Kind
	First terms.Seq // of a Hit
	// AfterHole, of a Hit: see Entry.
	AfterHole bool
	Token     *Token          // of a Miss
	Original  <-chan struct{} // of Busy
	// Since when (Unix ms) all answers for keys of this section and space are remembered.
	Since uint64
}

// Begin looks the request id up. n must be at least 1. The errors are *MismatchError
// and ErrNotReady.
func (t *Window) Begin(no terms.Section, key terms.Key, id ID, n uint32, now uint64) (Outcome, error) {
	d := digestOf(key, id)
	defer t.arena.Guard().Enter().Exit()
	s, err := t.lock(no, now)
	if err != nil {
		return Outcome{}, err
	}
	defer s.mu.Unlock()
	since := s.sinceFor(key.Space, now)
	if at, ok := s.find(d); ok {
		e := s.entry(at)
		if now <= e.At || now-e.At <= t.window(key.Space) {
			if e.Count != n {
				return Outcome{}, &MismatchError{Key: key, Was: e.Count, Want: n}
			}
			return Outcome{Kind: Hit, First: e.First, AfterHole: e.AfterHole, Since: since}, nil
		}
		s.forget(at, d) // or there would be two records of one request
	}
	if p := s.pending[d]; p != nil {
		if p.n != n {
			return Outcome{}, &MismatchError{Key: key, Was: p.n, Want: n}
		}
		return Outcome{Kind: Busy, Original: p.done, Since: since}, nil
	}
	p := &pending{n: n, done: make(chan struct{})}
	s.pending[d] = p
	s.begun = true
	return Outcome{
		Kind:  Miss,
		Token: &Token{s: s, life: s.life, key: key, digest: d, n: n, pending: p},
		Since: since,
	}, nil
}

// lock returns the section, locked, knowing what the arena has of it now.
func (t *Window) lock(no terms.Section, now uint64) (*section, error) {
	life := t.records.Life(no)
	if life == 0 {
		return nil, ErrNotReady
	}
	if epoch, _ := t.arena.Section(no); epoch == 0 {
		return nil, ErrNotReady
	}
	s := t.section(no)
	s.mu.Lock()
	s.refresh(now)
	return s, nil
}

// Since is from when on (Unix ms) all answers for keys of this section and space
// are remembered; 0 if the section is not open here.
func (t *Window) Since(no terms.Section, space terms.SpaceID, now uint64) uint64 {
	defer t.arena.Guard().Enter().Exit()
	s, err := t.lock(no, now)
	if err != nil {
		return 0
	}
	defer s.mu.Unlock()
	return s.sinceFor(space, now)
}

// pending is a request that is being carried out.
type pending struct {
	n    uint32
	done chan struct{}
}

// Stats of a Window.
type Stats struct {
	Entries, EntriesMax int
	// Forgotten records were dropped for want of room.
	Forgotten uint64
	// Bytes of pages and index.
	Bytes int64
}

// Stats takes each section's lock for a moment.
func (t *Window) Stats() Stats {
	st := Stats{EntriesMax: t.capacity() * pageEntries, Forgotten: t.forgotten.Load()}
	t.sectionsMu.RLock()
	defer t.sectionsMu.RUnlock()
	for _, s := range t.sections {
		s.mu.Lock()
		st.Entries += s.index.live
		st.Bytes += int64(len(s.index.slots))*4 + int64(len(s.pages))*(arena.PageWords*8+pageBytes)
		s.mu.Unlock()
	}
	return st
}

// pageBytes is about what a page takes beside its memory: its struct, its places in
// the lists, and its entry in the arena's directory.
const pageBytes = 240

// Token is the right and the duty to carry a request out: call the Take methods
// until one succeeds, or Abort. It is used by one goroutine at a time.
type Token struct {
	s       *section
	life    uint64
	key     terms.Key
	digest  Digest
	n       uint32
	pending *pending
	ended   bool
}

// Take is arena.Cell.Take, with the numbers on record in the same step. After
// TakeOK the token has ended; after another result it can be tried again. Hold the
// arena's Guard. The errors are ErrMoved, and *arena.FullError when there is no room
// for a record even after dropping old ones.
func (k *Token) Take(c arena.Cell, now uint64) (first, left terms.Seq, r arena.TakeResult, err error) {
	err = k.noted(now, false, func(n *arena.Note) terms.Seq {
		first, left, r = c.TakeNoted(uint64(k.n), n)
		return first
	})
	return first, left, r, err
}

// ExtendTake is arena.Cell.ExtendTake, on record as the first numbers after a
// declared hole; see Take. first 0: nothing was taken.
func (k *Token) ExtendTake(c arena.Cell, floor, bound terms.Seq, now uint64) (first terms.Seq, err error) {
	err = k.noted(now, true, func(n *arena.Note) terms.Seq {
		first = c.ExtendTakeNoted(floor, bound, uint64(k.n), n)
		return first
	})
	return first, err
}

func (k *Token) noted(now uint64, afterHole bool, take func(*arena.Note) terms.Seq) error {
	if k.ended {
		return ErrMoved
	}
	r, err := k.s.reserve(k.life, k.key.Space, now)
	if err != nil {
		return err
	}
	// The record is stored under the cell's lock, so it may take none of ours.
	first := take(&arena.Note{
		Key:    k.key,
		Data:   [3]uint64{k.digest.A, k.digest.B, intentTime(now, afterHole)},
		Commit: func(first terms.Seq) { r.write(k.digest, first, countWord(k.n, afterHole), now) },
	})
	if first == 0 {
		k.s.unreserve(k.life, r)
		return nil
	}
	k.s.commit(k.life, r, k.digest, k.pending)
	k.end()
	return nil
}

// intentTime is the time of a request as an intent keeps it, with Entry.AfterHole in the top bit.
func intentTime(now uint64, afterHole bool) uint64 {
	if afterHole {
		now |= 1 << 63
	}
	return now
}

// Abort gives the request up: who waits for it begins again. After the end it does nothing.
func (k *Token) Abort() {
	if k.ended {
		return
	}
	k.s.abandon(k.digest, k.pending)
	k.end()
}

func (k *Token) end() {
	k.ended = true
	close(k.pending.done)
}

// ErrMoved: the section was closed and forgotten since Begin. Abort, and look for its owner.
var ErrMoved = errors.New("the section changed owners during the request")

// ErrNotReady: the section is not open here.
var ErrNotReady = errors.New("the section has no deduplication cache here")

// MismatchError: the request id was used for another count of numbers.
type MismatchError struct {
	Key       terms.Key
	Was, Want uint32
}

func (e *MismatchError) Error() string {
	return fmt.Sprintf("request id was used before with n=%d, now n=%d: use a new id for a new request", e.Was, e.Want)
}
