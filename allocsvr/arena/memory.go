package arena

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// mapping holds the Go-side indexes into the arena file. Arena.Reset and Arena.Adopt replace it
// atomically.
type mapping struct {
	header   header
	spaces   atomic.Pointer[[]*space] // indexed by space ID; nil for unknown IDs
	sections []*section
	pool     *slotPool
	owner    *cellOwner
	guard    *Guard
	intents  []atomic.Uint64
	progress []atomic.Uint64
	// incarnation points to the restart count in the header. The pointer is cached because calling
	// Region.Words later would race with Region.Grow.
	incarnation *atomic.Uint64

	clock clock.Steady

	spacesMu sync.Mutex // guards changes to spaces
}

type space struct {
	terms.Space
	names []nameSet // indexed by section
}

// generationCounter issues the values of section.generation for all arenas of this process.
var generationCounter atomic.Uint64

// newMapping indexes an arena file whose header is h. The file has these parts, in this order:
//
//	header | section table | intents | extents
//
// The first three are its front. The section table has sectionWords words for each section, and the
// extents hold the keys. Sizes are in bytes, and a word has 8.
func newMapping(h header, r region.Region, guard *Guard, owner *cellOwner, bytesMax int64) *mapping {
	m := &mapping{header: h, owner: owner, guard: guard}
	front := r.Words(0, h.frontBytes())
	m.progress, m.incarnation = front[wordBatchSent:wordBody], &front[wordIncarnation]
	headerWords, tableWords := h.bytes/8, tableBytesFor(h.sections)/8
	table := front[headerWords:]
	m.intents = table[tableWords:]
	m.pool = &slotPool{
		region: r, guard: guard, bytesMax: bytesMax, dir: directoryOf(r), front: h.frontBytes(), counter: &front[wordExtents],
	}
	for i := range h.extents {
		offset := h.frontBytes() + int64(i)*extentBytes
		m.pool.extents = append(m.pool.extents, extentOf(r.Words(offset, extentBytes)))
	}
	m.pool.measure()
	m.sections = make([]*section, h.sections)
	for i := range m.sections {
		m.sections[i] = &section{
			no: terms.Section(i), word: &table[i*sectionWords], since: &table[i*sectionWords+1],
		}
		m.sections[i].generation.Store(generationCounter.Add(1))
	}
	m.spaces.Store(&[]*space{})
	m.addSpaces(h.spaces)
	return m
}

// addSpaces registers the spaces that are new. Concurrent readers see either all of them or none.
func (m *mapping) addSpaces(spaces []terms.Space) {
	m.spacesMu.Lock()
	defer m.spacesMu.Unlock()
	next := slices.Clone(*m.spaces.Load())
	for _, s := range spaces {
		for len(next) <= int(s.ID) {
			next = append(next, nil)
		}
		if next[s.ID] == nil {
			next[s.ID] = &space{Space: s, names: make([]nameSet, len(m.sections))}
			for i := range m.sections {
				next[s.ID].names[i].roomy = s.Kind == terms.KindUID
			}
		}
	}
	m.spaces.Store(&next)
}

// Stats reports an arena's key count and memory use.
type Stats struct {
	Keys int64
	// Bytes is the size of the slots in use, Reserved the size of the file, and Limit its maximum
	// size.
	Bytes, Reserved, Limit int64
	// IndexBytes is the approximate size of the key indexes on the Go heap.
	IndexBytes int64
}

// Stats returns the totals over all sections. It briefly locks each section.
func (a *Arena) Stats() Stats {
	m := a.mem.Load()
	if m == nil {
		return Stats{Limit: a.opts.MaxBytes}
	}
	return m.stats()
}

func (m *mapping) stats() Stats {
	var st Stats
	for _, s := range m.sections {
		st.Keys += s.keys.Load()
		s.mu.Lock()
		for _, t := range m.tables(s) {
			st.IndexBytes += t.bytes()
		}
		s.mu.Unlock()
	}
	m.pool.mu.Lock()
	defer m.pool.mu.Unlock()
	st.Bytes = int64(m.pool.used) * pageBytes
	st.Reserved, st.Limit = m.pool.reserved(), m.pool.limit
	return st
}
