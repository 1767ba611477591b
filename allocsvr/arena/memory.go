package arena

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// memory is everything found of an arena's content; a Reset or Adopt installs it whole.
type memory struct {
	header   header
	spaces   atomic.Pointer[[]*space] // by their ids; nil: unknown
	sections []*section
	pool     *slotPool
	owner    *cellOwner
	guard    *Guard
	intents  []atomic.Uint64
	progress []atomic.Uint64 // see Progress

	indexMu sync.Mutex // guards changes of spaces, and of their pages

	unsettledMu sync.Mutex
	unsettled   []*section // those whose unsettled is set, each once
}

// space is what Go memory knows of one space.
type space struct {
	terms.Space
	pages pageIndex
	names []nameSet // by section
}

// lives counts the lives of all sections of all arenas of this process.
var lives atomic.Uint64

func newMemory(h header, r region.Region, guard *Guard, owner *cellOwner, bytesMax int64) *memory {
	m := &memory{header: h, owner: owner, guard: guard}
	front := r.Words(0, h.frontBytes())
	m.progress = front[wordBatchSent:wordBody]
	table := front[h.bytes/8:]
	m.intents = table[tableBytesFor(h.sections)/8:]
	m.pool = &slotPool{
		region: r, guard: guard, bytesMax: bytesMax, dir: directoryOf(r), front: h.frontBytes(), counter: &front[wordExtents],
	}
	for i := range h.extents {
		m.pool.extents = append(m.pool.extents, extentOf(r.Words(h.frontBytes()+int64(i)*extentBytes, extentBytes)))
	}
	m.pool.measure()
	m.sections = make([]*section, h.sections)
	for i := range m.sections {
		m.sections[i] = &section{
			no: terms.Section(i), word: &table[i*sectionWords], since: &table[i*sectionWords+1],
		}
		m.sections[i].life.Store(lives.Add(1))
	}
	m.spaces.Store(&[]*space{})
	m.know(h.spaces)
	return m
}

// know makes room for the spaces that are new. Those who read meanwhile see all before or after.
func (m *memory) know(spaces []terms.Space) {
	m.indexMu.Lock()
	defer m.indexMu.Unlock()
	next := slices.Clone(*m.spaces.Load())
	for _, s := range spaces {
		for len(next) <= int(s.ID) {
			next = append(next, nil)
		}
		if next[s.ID] == nil {
			next[s.ID] = &space{Space: s, names: make([]nameSet, len(m.sections))}
		}
	}
	m.spaces.Store(&next)
}

// Stats of an arena.
type Stats struct {
	Keys int64
	// Bytes that hold keys, Reserved of the file, Limit of it.
	Bytes, Reserved, Limit int64
	// IndexBytes is about what finding the keys takes in ordinary memory.
	IndexBytes int64
}

// Stats sums over the sections; it takes each one's lock for a moment.
func (a *Arena) Stats() Stats {
	m := a.mem.Load()
	if m == nil {
		return Stats{Limit: a.opts.MaxBytes}
	}
	return m.stats()
}

func (m *memory) stats() Stats {
	var st Stats
	for _, sp := range *m.spaces.Load() {
		if sp != nil {
			st.IndexBytes += sp.pages.bytes()
		}
	}
	for _, s := range m.sections {
		st.Keys += s.keys.Load()
		s.mu.Lock()
		st.IndexBytes += int64(len(s.pages)) * pageMetaBytes
		for _, meta := range s.pages {
			if meta.marks != nil {
				st.IndexBytes += cellsPerPage / 2
			}
		}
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

// pageMetaBytes is about what a pageMeta and its place in the map take.
const pageMetaBytes = 88
