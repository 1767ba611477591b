package arena

import (
	"cmp"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// verify checks the whole arena that a previous process left and returns its index, or an
// *UntrustedError for the first inconsistency. It does not modify the arena.
func verify(r region.Region, o Options, guard *Guard, owner *cellOwner) (*mapping, error) {
	h, err := readHeader(r)
	if err != nil {
		return nil, err
	}
	v := &verifier{region: r, lenient: o.Bugs.TrustAnyArena}
	if err := v.identity(h, o); err != nil && !v.lenient {
		return nil, err
	}
	if err := checkShape(h.sections, h.spaces); err != nil {
		return nil, v.bad(ReasonHeader, fixedBytes, h.bytes-fixedBytes, "%v", err)
	}
	v.m = newMapping(h, r, guard, owner, o.MaxBytes)
	if err := v.sections(); err != nil {
		return nil, err
	}
	if err := v.intents(); err != nil {
		return nil, err
	}
	if err := v.slots(); err != nil {
		return nil, err
	}
	if err := v.m.eachSection(v.keys); err != nil {
		return nil, err
	}
	return v.m, nil
}

// eachSection calls f for all sections, on all processors, because callers wait for a restart.
// It returns the error of the lowest section.
func (m *mapping) eachSection(f func(*section) error) error {
	errs := make([]error, len(m.sections))
	workers := min(runtime.GOMAXPROCS(0), len(m.sections))
	var next atomic.Int64
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(errs)); i = next.Add(1) - 1 {
				errs[i] = f(m.sections[i])
			}
		})
	}
	running.Wait()
	return cmp.Or(errs...)
}

type verifier struct {
	region  region.Region
	m       *mapping
	pending map[terms.Key]bool // keys with a crash recovery entry
	lenient bool
}

func (v *verifier) bad(reason Reason, off, n int64, format string, args ...any) error {
	return &UntrustedError{Path: v.region.Name(), Reason: reason, Off: off, Len: n, Detail: fmt.Sprintf(format, args...)}
}

func (v *verifier) identity(h header, o Options) error {
	switch {
	case h.cluster != o.Cluster:
		return v.bad(ReasonCluster, fixedBytes, 0, "it belongs to cluster %q, this is %q", h.cluster, o.Cluster)
	case h.node != o.Node:
		return v.bad(ReasonNode, fixedBytes, 0, "it belongs to node %q, this is %q", h.node, o.Node)
	case h.bootID != o.BootID:
		return v.bad(ReasonBoot, fixedBytes, 0, "the machine was restarted since (boot id %s, now %s)", h.bootID, o.BootID)
	case h.session == 0:
		return v.bad(ReasonHeader, fixedBytes, 0, "it has no session")
	}
	return nil
}

func (v *verifier) sections() error {
	h := v.m.header
	for i, s := range v.m.sections {
		off := h.bytes + int64(i)*sectionWords*8
		if w := s.since.Load(); w != 0 {
			if _, flag, ok := unseal(w, sinceSalt(s.no)); !ok || flag {
				if !v.lenient {
					return v.bad(ReasonSections, off+8, 8, "the record timestamp of section %d does not match its checksum", i)
				}
				s.since.Store(0)
			}
		}
		w := s.word.Load()
		if w == 0 {
			continue
		}
		if epoch, _, ok := unseal(w, sectionSalt(s.no)); !ok || epoch == 0 {
			if v.lenient {
				s.set(terms.Epoch(epoch), w&flagBit != 0)
				continue
			}
			return v.bad(ReasonSections, off, 8, "section %d does not match its checksum", i)
		}
	}
	return nil
}

func (v *verifier) intents() error {
	v.pending = make(map[terms.Key]bool)
	for i := range cellStripes {
		w := (*intent)(v.m.intents[i*intentWords:])
		in, ok := readIntent(w)
		switch {
		case !ok && v.lenient:
			w[0].Store(0)
		case !ok:
			off := v.m.header.frontBytes() - intentBytes + int64(i)*intentWords*8
			return v.bad(ReasonIntent, off, intentWords*8, "intent %d does not match its checksum", i)
		case in.N != 0:
			v.pending[in.Key] = true
		}
	}
	return nil
}

func (v *verifier) slots() error {
	p := v.m.pool
	n := uint32(len(p.extents) * extentSlots)
	p.fresh = n // treat all slots as previously used, because free ones may not be zeroed
	for slot := range n {
		d, ok := readDirEntry(p.entry(slot), slot)
		if !ok {
			if v.lenient {
				p.entry(slot)[1].Store(0)
				p.free = append(p.free, slot)
				continue
			}
			return v.bad(ReasonDirectory, v.dirOffset(slot), dirEntryWords*8, "slot %d does not match its checksum", slot)
		}
		if d.kind == 0 {
			p.free = append(p.free, slot)
			continue
		}
		p.count(d, 1)
		if d.kind == kindRecords {
			if err := v.addRecordPage(slot, d); err != nil {
				return err
			}
			continue
		}
		sp := v.m.space(d.space)
		if sp == nil {
			// The space was created after the header was written. Arena.Matches fills in its name
			// later.
			v.m.addSpaces([]terms.Space{{ID: d.space, Kind: d.spaceKind(), MaxUID: math.MaxUint64}})
			sp = v.m.space(d.space)
		}
		if sp.Kind != d.spaceKind() {
			return v.bad(ReasonDirectory, v.dirOffset(slot), dirEntryWords*8, "slot %d holds a %s of space %d, which has %ss", slot, d.spaceKind(), d.space, sp.Kind)
		}
		if err := v.nameSlot(slot, sp, d); err != nil {
			return err
		}
	}
	// Allocate low slots first, so that a resumed arena fills in the same order as a new one.
	slices.Reverse(p.free)
	return nil
}

func (v *verifier) offset(slot uint32) int64 {
	return v.dirBase(slot) + int64(1+slot%extentSlots)*pageBytes
}

func (v *verifier) dirOffset(slot uint32) int64 {
	return v.dirBase(slot) + int64(slot%extentSlots)*dirEntryWords*8
}

func (v *verifier) dirBase(slot uint32) int64 {
	return v.m.pool.front + int64(slot/extentSlots)*extentBytes
}

func (v *verifier) openedSection(no terms.Section, slot uint32) (*section, error) {
	s := v.m.sections[no]
	if epoch, _ := s.state(); epoch == 0 {
		return nil, v.bad(ReasonDirectory, v.dirOffset(slot), dirEntryWords*8, "slot %d has keys of section %d, which was never open", slot, no)
	}
	return s, nil
}

// addRecordPage adds a page of the deduplication cache to its section. The cache itself verifies
// the page's content.
func (v *verifier) addRecordPage(slot uint32, d dirEntry) error {
	if d.no >= uint64(len(v.m.sections)) || d.space != 0 {
		return v.bad(ReasonDirectory, v.dirOffset(slot), dirEntryWords*8, "slot %d has records of section %d of %d", slot, d.no, len(v.m.sections))
	}
	s, err := v.openedSection(terms.Section(d.no), slot)
	if err != nil {
		return err
	}
	s.records = append(s.records, &Page{Words: v.m.pool.at(slot), section: s.no, slot: slot, generation: s.generation.Load()})
	return nil
}

func (v *verifier) nameSlot(slot uint32, sp *space, d dirEntry) error {
	no, table, first := splitNameSlotNumber(d.no)
	if int(no) >= len(v.m.sections) || first >= nameTableSlots {
		return v.bad(ReasonDirectory, v.dirOffset(slot), dirEntryWords*8, "slot %d has names of section %d of %d", slot, no, len(v.m.sections))
	}
	if _, err := v.openedSection(no, slot); err != nil {
		return err
	}
	t := sp.names[no].at(table)
	if t.slots[first].Load() != nil {
		return v.bad(ReasonDirectory, v.dirOffset(slot), dirEntryWords*8, "slots %d and %d have the same place in a name table", t.meta[first].slot, slot)
	}
	t.addSlot(first, slot, v.m.pool.at(slot))
	return nil
}

// keys verifies and indexes the keys of a section, whose pages are known.
func (v *verifier) keys(s *section) error {
	for at, t := range v.m.tables(s) {
		t.reindex(len(t.meta) * namesPerSlot)
		for i := range t.meta {
			if t.slots[i].Load() == nil {
				continue
			}
			if err := v.keysOfPage(s, at, t, i); err != nil {
				return err
			}
		}
		s.keys.Add(int64(t.live))
	}
	return nil
}

func (v *verifier) keysOfPage(s *section, in tableAt, t *nameTable, page int) error {
	set := &v.m.space(in.space).names[s.no]
	mem, off, first := t.slots[page].Load(), v.offset(t.meta[page].slot), page*namesPerSlot
	for i := range namesPerSlot {
		e := nameEntry(mem, i)
		k := terms.Key{Space: in.space, Hi: e[0].Load(), Lo: e[1].Load()}
		at := off + int64(i)*nameEntryWords*8
		used, err := v.cell(nameCell(e), k, at+16)
		if err != nil {
			return err
		}
		if !used {
			continue
		}
		if k.Section(v.m.header.sections) != s.no {
			return v.bad(ReasonCell, at, nameEntryWords*8, "a name of section %d is stored in section %d", k.Section(v.m.header.sections), s.no)
		}
		if !isCandidateTable(in.table, hashOf(k)) || first+i >= nameTableMax {
			return v.bad(ReasonCell, at, nameEntryWords*8, "a name is stored in the wrong table")
		}
		if set.find(k) != nil {
			return v.bad(ReasonCell, at, nameEntryWords*8, "the same name twice")
		}
		t.mark(first + i)
		t.indexPut(hashOf(k), first+i)
	}
	return nil
}

func (v *verifier) cell(w *[cellWords]atomic.Uint64, k terms.Key, off int64) (used bool, err error) {
	value, bound := w[0].Load(), w[1].Load()
	if value == 0 {
		// A crash never leaves an unused counter with an upper bound, so that would be corruption.
		if bound != 0 && bound != maxUnknown && !v.lenient {
			return false, v.bad(ReasonCell, off, 16, "an unused cell of key %s has a bound", k)
		}
		return false, nil
	}
	salt := saltOf(k)
	cur, closed, ok := unseal(value, salt)
	if !ok && isPending(value, salt) && v.pending[k] {
		ok = true
	}
	if !ok && isGap(value, salt) {
		cur, ok = bound&valueMask, true // The word holds no counter.
	}
	if !ok && v.lenient {
		w[0].Store(seal(cur, closed, salt))
		ok = true
	}
	if !ok {
		return false, v.bad(ReasonCell, off, 8, "the number of key %s does not match its checksum", k)
	}
	if !maxOK(bound) && !v.lenient {
		return false, v.bad(ReasonCell, off+8, 8, "the bound of key %s does not match its parity", k)
	}
	if m := bound & maxMask; m != 0 && (m-cur)&valueMask > m {
		if v.lenient {
			w[1].Store(maxUnknown)
			return true, nil
		}
		return false, v.bad(ReasonCell, off, 16, "key %s is beyond its bound", k)
	}
	return true, nil
}
