package arena

import (
	"github.com/seqsvr/seqsvr/internal/prefetch"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// PrefetchMax is the maximum number of keys for one call of Prefetch.
const PrefetchMax = 16

// prefetchLevels is how many levels of tables Prefetch searches. They hold 86,000 keys per section.
const prefetchLevels = 3

// Prefetch loads the counters of keys into the CPU cache. Each lookup is a chain of cache misses, so
// the lookups are interleaved to let the misses overlap. The caller must hold the Guard.
func (a *Arena) Prefetch(keys []terms.Key) {
	m := a.mem.Load()
	if m == nil {
		return
	}
	type lookup struct {
		table      *nameTable
		hash, word uint64
	}
	lookups := make([]lookup, 0, PrefetchMax*prefetchLevels)
	for _, k := range keys {
		sp := m.space(k.Space)
		if sp == nil {
			continue
		}
		tables, hash := sp.names[k.Section(m.header.sections)].all(), hashOf(k)
		at := firstTable()
		for range prefetchLevels {
			if i := at.index(hash); i < len(tables) && tables[i] != nil {
				lookups = append(lookups, lookup{table: tables[i], hash: hash})
			}
			at = at.next()
		}
	}
	for i := range lookups {
		l := &lookups[i]
		words := *l.table.index.Load()
		l.word = words[homeWord(l.hash, len(words))].Load()
	}
	for _, l := range lookups {
		if local := firstTagged(l.word, l.hash); local >= 0 {
			if p := l.table.slots[local/namesPerSlot].Load(); p != nil {
				prefetch.Line(&nameEntry(p, local%namesPerSlot)[0])
			}
		}
	}
}

// firstTagged returns the entry number of the first item that has the hash's tag, or -1.
func firstTagged(word, hash uint64) int { return entryOfItem(word, taggedItems(word, hash)) }
