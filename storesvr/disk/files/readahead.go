package files

import (
	"encoding/binary"
	"math/bits"
	"unsafe"
)

// Seek is one key of BucketRecords that is about to be looked up, and the search's position.
type Seek struct {
	// Space and Group are the two parts of the key.
	Space uint16
	Group uint64

	// The key is in the page at offset page, among count entries from first.
	page         uint64
	first, count uint64
	// sibling is the offset of the page after page, or 0 if that has another parent.
	sibling uint64
}

const (
	// treeDepthMax stops a descent through damaged branch pages that form a cycle.
	treeDepthMax = 16
	// These are the offsets of fields in the entries of branch and leaf pages.
	branchKeyAt, branchChildAt = 0, 8
	leafKeyAt, leafValueSizeAt = 4, 12
	cacheLineBytes             = 64
)

// ReadAhead loads what the lookups of several keys will read into the processor's cache. One lookup is
// a chain of cache misses. Here all searches advance together and without branches, so that their
// misses overlap. If fromDisk is set, it first asks the kernel for all leaves at once.
//
// It trusts the pages, so it must run under Guard. Damage can only make it load the wrong bytes. The
// result is meaningless, and keeps the compiler from removing the loads.
func (tx *Tx) ReadAhead(seeks []Seek, fromDisk bool) (sum byte) {
	t := tx.recordTree()
	if !t.descend(seeks) {
		return 0
	}
	if fromDisk {
		for i := range seeks {
			if i == 0 || seeks[i].page != seeks[i-1].page {
				willNeed(t.file[seeks[i].page:][:t.pageSize])
			}
		}
	}
	t.search(seeks, leafKeyAt)
	for i := range seeks {
		s := &seeks[i]
		entry := s.entry(s.first)
		key := entry + t.uint32(entry+leafKeyAt)
		end := min(key+BlockKeyBytes+t.uint32(entry+leafValueSizeAt), s.page+t.pageSize-1)
		for at := key; at <= end; at += cacheLineBytes {
			sum += t.file[at]
		}
		// A lookup in a leaf's last entry also reads the next leaf, to check that no entry is lost.
		if s.sibling == 0 || s.first+1 != t.count(s.page) {
			continue
		}
		if fromDisk {
			willNeed(t.file[s.sibling:][:t.pageSize])
		} else {
			sum += t.file[s.sibling]
		}
	}
	return sum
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

// descend moves each search to its leaf without touching that leaf, which may be on disk. All leaves
// of a B+ tree are at the depth of the first. It returns false if the bucket has no pages of its own.
func (t *recordTree) descend(seeks []Seek) bool {
	leftmost := Seek{page: t.root * t.pageSize}
	for i := range seeks {
		seeks[i].page, seeks[i].sibling = leftmost.page, 0
	}
	for depth := 0; depth < treeDepthMax && ParsePage(t.file[leftmost.page:]).Kind == BranchPage; depth++ {
		t.search(seeks, branchKeyAt)
		for i := range seeks {
			s := &seeks[i]
			s.sibling = 0
			if s.first+1 < t.count(s.page) {
				s.sibling = t.child(s.entry(s.first + 1))
			}
			s.page = t.child(s.entry(s.first))
		}
		leftmost.page = t.child(leftmost.entry(0))
	}
	return t.root != 0
}

// search moves each search to the last entry of its page that is not above its key. keyAt is where an
// entry holds the offset of its key.
func (t *recordTree) search(seeks []Seek, keyAt uint64) {
	widest := uint64(0)
	for i := range seeks {
		seeks[i].first, seeks[i].count = 0, t.count(seeks[i].page)
		widest |= seeks[i].count
	}
	for range bits.Len64(widest) {
		for i := range seeks {
			s := &seeks[i]
			half := s.count / 2
			entry := s.entry(s.first + half)
			key := t.file[entry+t.uint32(entry+keyAt):][:BlockKeyBytes]
			_, below := bits.Sub64(s.Group, binary.BigEndian.Uint64(key[2:]), 0)
			_, below = bits.Sub64(uint64(s.Space), uint64(binary.BigEndian.Uint16(key)), below)
			s.first += half & (below - 1)
			s.count -= half
		}
	}
}
