package requestid

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// DefaultWindow is the default retention period of request IDs. A space can override it.
const DefaultWindow = 20 * time.Minute

// Options configures a Window.
type Options struct {
	Arena *arena.Arena
	// EntriesMax limits the number of records across all sections. If it is 0, the limit is a third
	// of the arena. Each page holds 127 records of one section, so a cache with many sections
	// needs extra capacity for partly filled pages.
	EntriesMax int
	// Window is the retention period of records. The default is DefaultWindow.
	Window time.Duration
	Logger *zap.Logger
}

// SpaceOptions overrides Options for one space. Zero fields override nothing.
type SpaceOptions struct {
	Window time.Duration
	// EntriesMax limits the number of records in the space. Options.EntriesMax also applies.
	EntriesMax int
}

type limits struct {
	windowMS map[terms.SpaceID]uint64
	longest  uint64 // longest retention period of any space, in ms
	pagesMax map[terms.SpaceID]int
}

// Window is the deduplication cache of one AllocSvr. Its methods are safe for concurrent use. Only
// SetSpaces may be called before the arena is initialized by Arena.Reset or Arena.Adopt.
type Window struct {
	arena    *arena.Arena
	records  *arena.Records
	log      *zap.Logger
	windowMS uint64
	pagesMax int // 0 if the capacity depends on the arena's size
	limits   atomic.Pointer[limits]

	swept atomic.Uint64 // Unix second of the last search for expired pages

	sectionsMu sync.RWMutex
	sections   []*section
	count      uint32 // number of sections, set when an arena is resumed after a restart

	mu          sync.Mutex // lock order: section.mu first, then mu
	pages       map[terms.SpaceID]int
	live        int    // total number of pages in the cache
	serial      uint64 // serial number of the newest page
	evictedUpTo map[terms.SpaceID]uint64
	forgotten   atomic.Uint64
}

// NewWindow returns a deduplication cache that is stored in an arena. Call it before calling
// Arena.Adopt.
func NewWindow(o Options) *Window {
	if o.Window <= 0 {
		o.Window = DefaultWindow
	}
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	t := &Window{
		arena: o.Arena, records: &o.Arena.Records, log: o.Logger,
		windowMS:    uint64(o.Window.Milliseconds()),
		pagesMax:    min(pagesFor(o.EntriesMax), indexPagesMax),
		evictedUpTo: make(map[terms.SpaceID]uint64),
		pages:       make(map[terms.SpaceID]int),
	}
	t.SetSpaces(nil)
	t.records.OnAdopt(t.resumed, t.commitIntent)
	return t
}

func pagesFor(entries int) int { return (entries + pageEntries - 1) / pageEntries }

// SetSpaces sets the per-space overrides. Call it before each Arena.Reset or Arena.Adopt.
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

// Kind is the result of a cache lookup.
type Kind uint8

const (
	// Miss means that the request is new, and that the caller must execute it with the Token.
	Miss Kind = iota + 1
	// Hit means that the request was already answered, with the numbers that start at First.
	Hit
	// Busy means that an earlier request with the same ID is still in flight. Wait for the
	// Outcome.Original channel to close, then call Begin again.
	Busy
)

// Outcome is the result of Begin.
type Outcome struct {
	Kind  Kind
	First terms.Seq // first number of the cached response, if Kind is Hit
	// AfterGap is true if the cached response reported a gap before its numbers.
	AfterGap bool
	Token    *Token          // set if Kind is Miss
	Original <-chan struct{} // if Kind is Busy, closed when the original request ends
	// Since is a time in Unix ms. The cache holds every response for the key's section and space
	// from that time onward.
	Since uint64
}

// Begin looks up a request ID and registers the request if it is new. n must be at least 1. The
// possible errors are *MismatchError and ErrNotReady.
func (t *Window) Begin(no terms.Section, key terms.Key, id ID, n uint32, now uint64) (Outcome, error) {
	d := digestOf(key, id)
	defer t.arena.Guard().Enter().Exit()
	s, err := t.lock(no, now)
	if err != nil {
		return Outcome{}, err
	}
	defer s.mu.Unlock()
	since := t.toWall(s.sinceFor(key.Space, now))
	if at, ok := s.find(d); ok {
		e := s.entry(at)
		if now <= e.At || now-e.At <= t.window(key.Space) {
			if e.Count != n {
				return Outcome{}, &MismatchError{Was: e.Count, Want: n}
			}
			return Outcome{Kind: Hit, First: e.First, AfterGap: e.AfterGap, Since: since}, nil
		}
		s.forget(at, d) // drop the expired record, so that the request is not recorded twice
	}
	if p := s.pending[d]; p != nil {
		if p.n != n {
			return Outcome{}, &MismatchError{Was: p.n, Want: n}
		}
		return Outcome{Kind: Busy, Original: p.done, Since: since}, nil
	}
	p := &pending{n: n, done: make(chan struct{})}
	s.pending[d] = p
	s.begun = true
	return Outcome{
		Kind:  Miss,
		Token: &Token{s: s, generation: s.generation, key: key, digest: d, n: n, pending: p},
		Since: since,
	}, nil
}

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

// Since returns the time, in Unix ms, from which the cache has all responses for the given section
// and space. It returns 0 if the section is not open on this node.
func (t *Window) Since(no terms.Section, space terms.SpaceID, now uint64) uint64 {
	defer t.arena.Guard().Enter().Exit()
	s, err := t.lock(no, now)
	if err != nil {
		return 0
	}
	defer s.mu.Unlock()
	return t.toWall(s.sinceFor(space, now))
}

type pending struct {
	n    uint32
	done chan struct{}
}

// Stats reports a Window's record counts and memory use.
type Stats struct {
	Entries, EntriesMax int
	// Forgotten is the number of records evicted to free memory.
	Forgotten uint64
	// Bytes is the memory used by the pages and the index.
	Bytes int64
}

// Stats returns the totals over all sections. It briefly locks each section.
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

// pageBytes is the approximate bookkeeping overhead of one cache page.
const pageBytes = 240

// Token represents a new request that its holder must execute. The holder must call Take or
// ReserveTake until one succeeds, or call Abort. Only one goroutine may use a Token at a time.
type Token struct {
	s          *section
	generation uint64
	key        terms.Key
	digest     Digest
	n          uint32
	pending    *pending
	ended      bool
}

// Take allocates the request's numbers and atomically records them in the cache. The caller must
// hold the arena's Guard. A call that issues no numbers may be retried with the same token.
//
// The error is ErrMoved if this node has given up the section, or an *arena.FullError if the record
// does not fit in memory.
func (k *Token) Take(c arena.Cell, now uint64) (first, left terms.Seq, r arena.TakeResult, err error) {
	err = k.noted(now, false, func(n *arena.Note) terms.Seq {
		first, left, r = c.TakeNoted(uint64(k.n), n)
		return first
	})
	return first, left, r, err
}

// ReserveTake is like Token.Take, but first gives the key its newly reserved range. Use it for the
// first allocation after a gap, so that a retry also reports the gap. It returns 0 if it issued no
// numbers.
func (k *Token) ReserveTake(c arena.Cell, floor, bound terms.Seq, now uint64) (first terms.Seq, err error) {
	err = k.noted(now, true, func(n *arena.Note) terms.Seq {
		first = c.ReserveTakeNoted(floor, bound, uint64(k.n), n)
		return first
	})
	return first, err
}

func (k *Token) noted(now uint64, afterGap bool, take func(*arena.Note) terms.Seq) error {
	if k.ended {
		return ErrMoved
	}
	r, err := k.s.reserve(k.generation, k.key.Space, now)
	if err != nil {
		return err
	}
	// To avoid deadlock, the callback below must not take any of this package's locks: the arena
	// calls it with the key's counter locked.
	first := take(&arena.Note{
		Key:    k.key,
		Data:   [3]uint64{k.digest.A, k.digest.B, intentTime(now, afterGap)},
		Commit: func(first terms.Seq) { r.write(k.digest, first, countWord(k.n, afterGap), now) },
	})
	if first == 0 {
		k.s.unreserve(k.generation, r)
		return nil
	}
	k.s.commit(k.generation, r, k.digest, k.pending)
	k.end()
	return nil
}

// intentTime packs a request's timestamp and a flag into one word, which is saved for crash
// recovery. The flag (the top bit) means that the reply must report a gap.
func intentTime(now uint64, afterGap bool) uint64 {
	if afterGap {
		now |= 1 << 63
	}
	return now
}

// Abort abandons the request, so that a waiting retry can execute it. It does nothing if the
// request has already succeeded or been aborted.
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

// ErrMoved means that this node gave up the section while the request was in progress. The caller
// must abort the token and find the new owner.
var ErrMoved = errors.New("the section changed owners during the request")

// ErrNotReady means that the section is not open on this node.
var ErrNotReady = errors.New("the section has no deduplication cache here")

// MismatchError reports that a request ID was reused with a different count.
type MismatchError struct {
	Was, Want uint32
}

func (e *MismatchError) Error() string {
	return fmt.Sprintf("request id was used before with n=%d, now n=%d: use a new id for a new request", e.Was, e.Want)
}
