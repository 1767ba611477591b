package format

import (
	"encoding/binary"
	"math/bits"
	"os"
	"slices"
	"unsafe"

	"github.com/seqsvr/seqsvr/internal/prefetch"
)

// Seek is one key of BucketRecords that is about to be looked up, and the search's position.
type Seek struct {
	// Space and Group are the two parts of the key.
	Space uint16
	Group uint64

	// The key is in the page at offset page, among count entries from first.
	page         uint64
	first, count uint64
	// keys is the offset of a branch page's keys, and next that of the key for the next comparison.
	keys, next uint64
}

const (
	// treeDepthMax stops a descent through damaged branch pages that form a cycle.
	treeDepthMax = 16
	// These are the offsets of fields in the entries of branch and leaf pages.
	branchKeyAt, branchKeySizeAt, branchChildAt = 0, 4, 8
	leafKeyAt, leafKeySizeAt, leafValueSizeAt   = 4, 8, 12
	// pagesAtOnce is how many pages are searched together. More would not stay in the fastest cache.
	pagesAtOnce = 32
	// entriesAhead is how many entries are loaded while an earlier one is verified and visited.
	entriesAhead = 2
	// leafHeadBytes covers the header of a usual leaf, and the positions and sizes of its entries.
	leafHeadBytes = BoltPageHeader + 7*PageEntry
)

// ReadAhead searches for several keys at once, and loads the last entry at or before each into the
// processor's cache. One search is a chain of cache misses. Here all searches advance together and
// without branches, so that their misses overlap. If fromDisk is set, it first asks the kernel for all
// leaves at once.
//
// The search trusts the pages, so it must run under Guard, and damage can lead it to the wrong entry.
// visit, if not nil, receives only entries that are intact and current, with the index of their search.
// Such an entry proves its own contents, but not that no other entry is closer to the key.
func (tx *Tx) ReadAhead(seeks []Seek, fromDisk bool, visit func(int, Link)) {
	t := tx.recordTree()
	if !t.descend(seeks) {
		return
	}
	if fromDisk {
		for i := range seeks {
			if i == 0 || seeks[i].page != seeks[i-1].page {
				// The range must begin at one of the kernel's pages, which can be larger than the file's.
				page := int(seeks[i].page)
				willNeed(t.file[page-page%os.Getpagesize() : page+int(t.pageSize)])
			}
		}
	}
	if visit == nil {
		return
	}
	for first := 0; first < len(seeks); first += pagesAtOnce {
		group := seeks[first:min(first+pagesAtOnce, len(seeks))]
		t.searchLeaves(group)
		for i := -entriesAhead; i < len(group); i++ {
			if ahead := i + entriesAhead; ahead < len(group) {
				_, sealed := t.leafEntry(&group[ahead])
				prefetch.Bytes(sealed)
			}
			if i < 0 {
				continue
			}
			if entry, err := tx.open(t.leafEntry(&group[i])); err == nil {
				visit(first+i, entry)
			}
		}
	}
}

// recordTree reads the pages of BucketRecords directly.
type recordTree struct {
	file           []byte
	pageSize, root uint64
}

func (tx *Tx) recordTree() recordTree {
	file := unsafe.Slice((*byte)(unsafe.Add(nil, tx.data)), tx.Size())
	return recordTree{file: file, pageSize: uint64(tx.pageSize), root: uint64(tx.Bucket(BucketRecords).Root())}
}

func (t *recordTree) uint32(at uint64) uint64 { return uint64(binary.NativeEndian.Uint32(t.file[at:])) }

func (t *recordTree) count(page uint64) uint64 {
	return uint64(binary.NativeEndian.Uint16(t.file[page+10:]))
}

func (t *recordTree) child(entry uint64) (page uint64) {
	return binary.NativeEndian.Uint64(t.file[entry+branchChildAt:]) * t.pageSize
}

func (s *Seek) entry(i uint64) uint64 { return s.page + BoltPageHeader + i*PageEntry }

// leafEntry returns the key and the stored value at which a search has ended.
func (t *recordTree) leafEntry(s *Seek) (key, sealed []byte) {
	entry := s.entry(s.first)
	data := t.file[entry+t.uint32(entry+leafKeyAt):]
	keyBytes := t.uint32(entry + leafKeySizeAt)
	return data[:keyBytes], data[keyBytes:][:t.uint32(entry+leafValueSizeAt)]
}

// descend moves each search to its leaf without touching that leaf, which may be on disk. All leaves
// of a B+ tree are at the depth of the first. It returns false if the bucket has no pages of its own.
func (t *recordTree) descend(seeks []Seek) bool {
	leftmost := Seek{page: t.root * t.pageSize}
	for i := range seeks {
		seeks[i].page = leftmost.page
	}
	for depth := 0; depth < treeDepthMax && ParsePage(t.file[leftmost.page:]).Kind == BranchPage; depth++ {
		for group := range slices.Chunk(seeks, pagesAtOnce) {
			t.searchBranches(group)
		}
		leftmost.page = t.child(leftmost.entry(0))
	}
	return t.root != 0
}

// beginSearch starts a binary search in each page, and returns how many steps the longest takes. Each
// ends at the last entry of its page that is not above its key.
func (t *recordTree) beginSearch(seeks []Seek) (steps int) {
	for i := range seeks {
		prefetch.Bytes(t.file[seeks[i].page:][:leafHeadBytes])
	}
	widest := uint64(1)
	for i := range seeks {
		s := &seeks[i]
		s.first = 0
		s.count = t.count(s.page)
		widest = max(widest, s.count)
	}
	return bits.Len64(widest - 1)
}

func (s *Seek) middle() uint64 { return s.first + s.count/2 }

// narrow takes one step of the binary search, with the key of the middle entry.
func (s *Seek) narrow(middle *[BlockKeyBytes]byte) {
	_, below := bits.Sub64(s.Group, binary.BigEndian.Uint64(middle[2:]), 0)
	_, below = bits.Sub64(uint64(s.Space), uint64(binary.BigEndian.Uint16(middle[:])), below)
	half := s.count / 2
	s.first += half & (below - 1)
	s.count -= half
}

func (t *recordTree) key(at uint64) *[BlockKeyBytes]byte {
	return (*[BlockKeyBytes]byte)(t.file[at : at+BlockKeyBytes])
}

// searchBranches moves each search one level down. It computes where the keys are, which halves the
// cache misses. A branch page stores its keys in a row, and all have one size, except ChainStart. A
// page's first key never decides a search.
func (t *recordTree) searchBranches(seeks []Seek) {
	steps := t.beginSearch(seeks)
	for i := range seeks {
		s := &seeks[i]
		first := s.entry(0)
		s.keys = first + t.uint32(first+branchKeyAt) + t.uint32(first+branchKeySizeAt) - BlockKeyBytes
		s.next = s.keys + s.middle()*BlockKeyBytes
		prefetch.Line(&t.file[s.next])
	}
	for range steps {
		for i := range seeks {
			s := &seeks[i]
			s.narrow(t.key(s.next))
			s.next = s.keys + s.middle()*BlockKeyBytes
			prefetch.Line(&t.file[s.next])
		}
	}
	for i := range seeks {
		prefetch.Line(&t.file[seeks[i].entry(seeks[i].first)])
	}
	for i := range seeks {
		s := &seeks[i]
		s.page = t.child(s.entry(s.first))
	}
}

func (t *recordTree) searchLeaves(seeks []Seek) {
	for range t.beginSearch(seeks) {
		for i := range seeks {
			s := &seeks[i]
			entry := s.entry(s.middle())
			s.next = entry + t.uint32(entry+leafKeyAt)
			prefetch.Line(&t.file[s.next])
		}
		for i := range seeks {
			seeks[i].narrow(t.key(seeks[i].next))
		}
	}
}
