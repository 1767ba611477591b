package disk

import (
	"cmp"
	"iter"

	"github.com/seqsvr/seqsvr/internal/prefetch"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// A Raft entry looks up its keys one after another. In a large store, each lookup waits for memory
// several times, and for the disk if state.db exceeds the page cache. Reading ahead for all keys of an
// entry lets those waits overlap.
const (
	// A file of less than readAheadBytes stays in the processor's cache anyway.
	readAheadBytes = 8 << 20
	// Asking the kernel for a page costs a system call, which is about 1/keysPerDiskRead of the wait for
	// a fast disk. It pays only while more than that share of the lookups has to read.
	keysPerDiskRead = 64
	// diskReadsMax limits how long one burst of reads keeps the store asking. Bursts are common even if
	// the file fits in the page cache.
	diskReadsMax = 64
	// keysAhead is how many keys are loaded while an earlier one is searched for in memory.
	keysAhead = 4
)

// diskPressure tells whether lookups need the disk. It is a leaky bucket, which the process's disk reads
// fill and the lookups drain. It is guarded by the mutex of Store.last.
type diskPressure struct {
	// diskReads is the value of format.DiskReads before the last entry.
	diskReads int64
	// level is in units of keys.
	level int64
}

// note accounts for the reads since the last Raft entry, and for the keys of the next.
func (p *diskPressure) note(diskReads int64, keys int) {
	p.level += (diskReads-p.diskReads)*keysPerDiskRead - int64(keys)
	p.level = min(max(p.level, 0), diskReadsMax*keysPerDiskRead)
	p.diskReads = diskReads
}

func (p *diskPressure) isHigh() bool { return p.level > diskReadsMax*keysPerDiskRead/4 }

// ReadAhead looks up the keys of the next Raft entry together, and copies their records to the active
// table, where the entry is about to change them anyway. A copy is a change to the value that the key
// already has, so it alters no result. Keys that it leaves out are looked up singly later, which also
// reports any damage.
//
// It is thus also a write: a key that the entry only reads, as for a retry, is journalled and flushed
// like any changed key.
//
// Only the goroutine that applies entries may call it, so no key changes meanwhile.
func (s *Store) ReadAhead(keys iter.Seq[terms.Key]) {
	fileBytes := s.fileBytes.Load()
	if fileBytes < cmp.Or(s.opts.ReadAheadBytes, readAheadBytes) {
		return
	}
	b := &s.batch
	b.reset(keys)

	diskReads := format.DiskReads()
	s.last.Lock()
	s.last.pressure.note(diskReads, len(b.lookups))
	fromDisk := s.last.pressure.isHigh()
	s.last.Unlock()
	s.searchMemory(b)
	if counts := s.opts.Counts; counts != nil {
		inMemory := b.records()
		defer func() { counts.ReadAhead.Add(b.records() - inMemory) }()
	}
	switch {
	case fromDisk:
		s.searchFile(b, scatteredOnDisk)
	case b.isDense(fileBytes):
		s.searchFile(b, inKeyOrder)
	default:
		s.searchFile(b, scatteredInCache)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range b.lookups {
		if l := &b.lookups[i]; l.isDone() {
			s.active.set(l.key, l.found)
		}
	}
}

// searchMemory finds the unflushed records.
func (o *overlay) searchMemory(b *lookupBatch) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	for i := range b.lookups {
		if i+keysAhead < len(b.lookups) {
			o.prefetch(hashOf(b.lookups[i+keysAhead].key))
		}
		b.lookups[i].found = o.newestRecord(b.lookups[i].key)
	}
}

// prefetch loads what a search for a key reads first in each place. It changes no result. The caller
// holds o.mu.
func (o *overlay) prefetch(hash uint64) {
	o.active.prefetch(hash)
	for _, t := range o.frozen {
		t.prefetch(hash)
	}
	for _, runs := range [...][]*run{o.runs, o.flushing} {
		for _, r := range runs {
			if r.filter != nil {
				prefetch.Line(r.filterWord(hash))
			}
		}
	}
}

// accessPattern is how the keys of a batch lie in the file. It affects the speed of a search, and no
// record that it finds.
type accessPattern int

const (
	scatteredInCache accessPattern = iota
	scatteredOnDisk
	inKeyOrder
)

func (s *Store) searchFile(b *lookupBatch, pattern accessPattern) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	s.last.Lock()
	defer s.last.Unlock()
	_ = s.read(func(tx *format.Tx) error { // the single lookups report any damage
		if pattern == inKeyOrder {
			return b.searchInOrder(tx, &s.last)
		}
		b.searchBlocks(tx, pattern == scatteredOnDisk)
		return nil
	})
}

// readsFromDisk reports whether recent lookups have needed the disk.
func (s *Store) readsFromDisk() bool {
	s.last.Lock()
	defer s.last.Unlock()
	return s.last.pressure.isHigh()
}
