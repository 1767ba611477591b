package disk

import (
	"iter"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
)

// A Raft entry looks up its keys one after another. In a large store, each lookup waits for memory
// several times, and for the disk if state.db exceeds the page cache. Reading ahead for all keys of an
// entry lets those waits overlap.
const (
	// readAheadKeys is how many keys are read ahead for at most, unless the disk is involved. More
	// would not stay in the processor's cache, and come from bulk work, which is in key order.
	readAheadKeys = 1024
	// A file of less than readAheadBytes stays in that cache anyway.
	readAheadBytes = 8 << 20
	// Asking the kernel for a page costs a system call, so it begins only once the process has waited
	// for diskReadsMin pages within one entry. There are few waits while it works, so only an entry
	// without it can show whether it is still needed.
	diskReadsMin = 4
	// The first period of asking is short, because one burst of waits is common even if the file fits in
	// the page cache. Each period after which it is still needed is followed by a longer one.
	diskEntriesMin, diskEntriesMax = 16, 1024
)

// readAhead is the state of Store.ReadAhead. It is guarded by the mutex of Store.last.
type readAhead struct {
	// diskReads is the value of files.DiskReads before the last entry.
	diskReads int64
	// period is the number of entries in the current period of asking the kernel, or 0 outside one.
	period, entriesLeft int
	// sum receives the bytes that are read only to load them.
	sum uint64
}

// fromDisk reports whether the next Raft entry should expect to read from the disk.
func (r *readAhead) fromDisk(diskReads int64) bool {
	waited := diskReads-r.diskReads >= diskReadsMin
	r.diskReads = diskReads
	switch {
	case r.entriesLeft > 0:
		r.entriesLeft--
	case waited:
		r.period = min(max(4*r.period, diskEntriesMin), diskEntriesMax)
		r.entriesLeft = r.period
	default:
		r.period = 0
	}
	return r.entriesLeft > 0
}

// ReadAhead announces the keys of the next Raft entry. It is only a hint, and changes no result. Only
// the goroutine that applies entries may call it.
func (s *Store) ReadAhead(keys iter.Seq[terms.Key]) {
	if s.fileBytes.Load() < readAheadBytes {
		return
	}
	diskReads := files.DiskReads()
	s.last.Lock()
	fromDisk := s.last.ahead.fromDisk(diskReads)
	s.last.Unlock()

	s.seeks, s.hashes = s.seeks[:0], s.hashes[:0]
	for k := range keys {
		if len(s.seeks) == readAheadKeys && !fromDisk {
			return
		}
		if !fromDisk || s.written(k).kind == recordUnchanged {
			s.seeks, s.hashes = append(s.seeks, seekOf(k)), append(s.hashes, hashOf(k))
		}
	}
	filters := s.loadFilters(s.hashes)
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	s.last.Lock()
	defer s.last.Unlock()
	_ = s.read(func(tx *files.Tx) error { // the lookups report any damage
		s.last.ahead.sum += filters + uint64(tx.ReadAhead(s.seeks, fromDisk))
		return nil
	})
}

func seekOf(k terms.Key) files.Seek { return files.Seek{Space: uint16(k.Space), Group: blockOf(k).no} }

// loadFilters reads the words of the runs' Bloom filters that lookups of the given hashes will read.
func (o *overlay) loadFilters(hashes []uint64) (sum uint64) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	for _, runs := range [...][]*run{o.runs, o.flushing} {
		for _, r := range runs {
			for _, hash := range hashes {
				word, _ := r.filterBits(hash)
				sum += *word
			}
		}
	}
	return sum
}

// readsFromDisk reports whether recent lookups have waited for the disk.
func (s *Store) readsFromDisk() bool {
	s.last.Lock()
	defer s.last.Unlock()
	return s.last.ahead.period > 0
}
