package disk

import (
	"iter"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
)

// A lookup that misses the page cache waits for the disk, and a Raft entry makes its lookups one after
// another. Asking the kernel for all their pages first lets the disk read them in parallel. That costs
// time too, so it is done only after lookups have been slow.
const (
	// slowLookup is longer than a lookup in memory takes, and shorter than a read from any disk.
	slowLookup = 30 * time.Microsecond
	// Reading ahead begins when slowLookupsMin lookups, and at least one in slowShare, were slow
	// within one entry. Fewer may have been preempted.
	slowLookupsMin, slowShare = 4, 16
	// readAheadEntries is for how many entries it then lasts. Lookups are quick while it works, so
	// only an entry without it can show whether it is still needed.
	readAheadEntries = 1000
)

// lookupTimes decides when to read ahead. It is guarded by the mutex of Store.last.
type lookupTimes struct {
	lookups, slow int
	entriesLeft   int
}

func (t *lookupTimes) observe(took time.Duration) {
	t.lookups++
	if took > slowLookup {
		t.slow++
	}
}

// nextEntry reports whether to read ahead for the next Raft entry.
func (t *lookupTimes) nextEntry() bool {
	if t.slow >= slowLookupsMin && t.slow*slowShare >= t.lookups {
		t.entriesLeft = readAheadEntries
	} else if t.entriesLeft > 0 {
		t.entriesLeft--
	}
	t.lookups, t.slow = 0, 0
	return t.entriesLeft > 0
}

// ReadAhead announces the keys of the next Raft entry. It is only a hint, and changes no result.
func (s *Store) ReadAhead(keys iter.Seq[terms.Key]) {
	s.last.Lock()
	needed := s.last.times.nextEntry()
	s.last.Unlock()
	if !needed {
		return
	}
	var blocks [][]byte
	for k := range keys {
		if s.written(k).kind == recordUnchanged {
			blocks = append(blocks, blockOf(k).key())
		}
	}
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	s.last.Lock()
	defer s.last.Unlock()
	_ = s.read(func(tx *files.Tx) error { // the lookups report any damage
		tx.ReadAhead(blocks)
		return nil
	})
}

// readsFromDisk reports whether recent lookups have waited for the disk.
func (s *Store) readsFromDisk() bool {
	s.last.Lock()
	defer s.last.Unlock()
	return s.last.times.entriesLeft > 0
}
