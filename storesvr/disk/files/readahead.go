package files

import (
	"bytes"
	"encoding/binary"
	"sort"
	"unsafe"
)

// treeDepthMax stops a descent through damaged branch pages that form a cycle.
const treeDepthMax = 16

// ReadAhead asks the kernel to load the pages that looking up the given keys of BucketRecords will
// read. It trusts the branch pages, so it must run under Guard. A damaged page can only make it load
// the wrong ones.
func (tx *Tx) ReadAhead(keys [][]byte) {
	t := tx.recordTree()
	if t.root == 0 { // a small bucket has no pages of its own
		return
	}
	leaves, siblings := make([]uint64, len(keys)), make([]uint64, len(keys))
	for i, key := range keys {
		leaves[i], siblings[i] = t.leafOf(key)
		if i == 0 || leaves[i] != leaves[i-1] {
			willNeed(t.bytes(leaves[i]))
		}
	}
	// A lookup after a leaf's last key also reads the next leaf, to check that no entry is lost.
	for i, key := range keys {
		leaf := t.page(leaves[i])
		if siblings[i] == 0 || leaf.Count == 0 {
			continue
		}
		if last, _, err := leaf.entry(leaf.Count-1, 4, 8, 12); err == nil && bytes.Compare(key, last) > 0 {
			willNeed(t.bytes(siblings[i]))
		}
	}
}

// recordTree finds leaves without touching them. All leaves of a B+ tree are at the same depth.
type recordTree struct {
	file           []byte
	pageSize, root uint64
	branchLevels   int
}

func (tx *Tx) recordTree() *recordTree {
	t := &recordTree{
		file: unsafe.Slice((*byte)(unsafe.Add(nil, tx.data)), tx.Size()), pageSize: uint64(tx.pageSize),
		root: uint64(tx.Bucket(BucketRecords).Root()),
	}
	for id := t.root; t.branchLevels < treeDepthMax && t.page(id).Kind == BranchPage; t.branchLevels++ {
		id = t.page(id).child(0)
	}
	return t
}

func (t *recordTree) bytes(id uint64) []byte { return t.file[id*t.pageSize:][:t.pageSize] }

func (t *recordTree) page(id uint64) *page { return ParsePage(t.file[id*t.pageSize:]) }

// leafOf returns the leaf in which a key belongs, and the next leaf if that has the same parent.
func (t *recordTree) leafOf(key []byte) (leaf, sibling uint64) {
	leaf = t.root
	for range t.branchLevels {
		branch := t.page(leaf)
		after := sort.Search(branch.Count, func(i int) bool {
			first, _, _ := branch.entry(i, 0, 4, -1)
			return bytes.Compare(first, key) > 0
		})
		leaf, sibling = branch.child(max(after-1, 0)), 0
		if after > 0 && after < branch.Count {
			sibling = branch.child(after)
		}
	}
	return leaf, sibling
}

// child returns the number of the page to which a branch page's i-th entry points.
func (g *page) child(i int) uint64 {
	return binary.NativeEndian.Uint64(g.data[BoltPageHeader+i*PageEntry+8:])
}
