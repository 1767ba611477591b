package format

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
)

// bbolt's pages have no checksums, and bbolt trusts them. A flipped bit can hide keys, cause live
// pages to be overwritten, or crash the process with a panic in one of bbolt's goroutines.
// ReadPages therefore verifies each file in full before bbolt opens it.
//
// It checks that each page matches the reference to it, that no page is referenced twice or is both
// in use and free, and that all keys ascend. Verifying the contents of the entries is left to the
// visitor.

// visitor is called for each entry of each bucket, in order. Its arguments are valid until
// ReadPages returns.
type visitor func(bucket string, key, value []byte) error

// ReadPages visits all entries of a bbolt file, which no process may have open for writing.
func ReadPages(path string, visit visitor) error {
	f, err := os.Open(path)
	if err != nil {
		return &IOError{Path: path, Op: "open", Err: err}
	}
	defer f.Close()
	header, err := ReadHeaders(path, f)
	if err != nil {
		return err
	}
	data, release, err := fileBytes(f, int(header.Pages)*int(header.pageSize))
	if err != nil {
		return &IOError{Path: path, Op: "map", Err: err}
	}
	defer release()
	p := pageReaderOf(data, header)
	p.visit = visit
	return Guard(path, "its pages cannot be read", func() error {
		err := p.read(header)
		if _, bad := errors.AsType[*badPageError](err); bad {
			return &CorruptError{Path: path, What: "its page tree", Err: err}
		}
		return err
	})
}

type badPageError struct {
	page uint64
	what string
}

func (e *badPageError) Error() string { return fmt.Sprintf("page %d %s", e.page, e.what) }

type pageReader struct {
	data            []byte
	pageSize, pages uint64
	// seen is a bitmap of the pages that have been reached or are free.
	seen  []uint64
	visit visitor
	last  []byte
}

func pageReaderOf(data []byte, h *boltMeta) *pageReader {
	return &pageReader{data: data, pageSize: uint64(h.pageSize), pages: h.Pages, seen: make([]uint64, h.Pages/64+1)}
}

// page is a bbolt page, including its overflow pages.
type page struct {
	Id    uint64
	Kind  uint16
	Count int
	data  []byte
}

// Constants from bbolt's file format.
const (
	BranchPage   = 0x01
	LeafPage     = 0x02
	freePage     = 0x10
	bucketEntry  = 0x01
	noFreeList   = ^uint64(0)
	bucketHeader = 16
	PageEntry    = 16
)

func (p *pageReader) read(h *boltMeta) error {
	if h.Free != noFreeList {
		if err := p.freeList(h.Free); err != nil {
			return err
		}
	}
	return p.tree(h.Root, "", nil, nil)
}

func (p *pageReader) markSeen(id uint64) error {
	switch {
	case id < 2 || id >= p.pages:
		return &badPageError{id, "is outside the file"}
	case p.seen[id/64]>>(id%64)&1 != 0:
		return &badPageError{id, "is in use twice"}
	}
	p.seen[id/64] |= 1 << (id % 64)
	return nil
}

func (p *pageReader) page(id uint64) (*page, error) {
	if err := p.markSeen(id); err != nil {
		return nil, err
	}
	head := p.data[id*p.pageSize:]
	g := ParsePage(head)
	overflow := uint64(binary.NativeEndian.Uint32(head[12:]))
	if g.Id != id || overflow >= p.pages-id {
		return nil, &badPageError{id, "has a damaged header"}
	}
	for i := id + 1; i <= id+overflow; i++ {
		if err := p.markSeen(i); err != nil {
			return nil, err
		}
	}
	g.data = head[:(1+overflow)*p.pageSize]
	return g, nil
}

func ParsePage(b []byte) *page {
	e := binary.NativeEndian
	return &page{Id: e.Uint64(b), Kind: e.Uint16(b[8:]), Count: int(e.Uint16(b[10:])), data: b}
}

// freeList marks the pages in the freelist as seen, so that a page that is both free and in use is
// detected.
func (p *pageReader) freeList(id uint64) error {
	g, err := p.page(id)
	if err != nil {
		return err
	}
	n, ids := uint64(g.Count), g.data[BoltPageHeader:]
	if n == 0xFFFF { // bbolt stores a count of 65535 or more in the list's first element
		n, ids = binary.NativeEndian.Uint64(ids), ids[8:]
	}
	if g.Kind != freePage || n > uint64(len(ids))/8 {
		return &badPageError{id, "is not the list of free pages"}
	}
	for i := range n {
		if err := p.markSeen(binary.NativeEndian.Uint64(ids[8*i:])); err != nil {
			return err
		}
	}
	return nil
}

func (p *pageReader) tree(id uint64, bucket string, lo, hi []byte) error {
	g, err := p.page(id)
	if err != nil {
		return err
	}
	if g.Kind != BranchPage {
		return p.leaf(g, bucket, lo, hi)
	}
	if g.Count == 0 {
		return &badPageError{id, "is empty"}
	}
	var children []uint64
	var keys [][]byte
	for i := range g.Count {
		key, _, err := g.entry(i, 0, 4, -1)
		if err == nil && (i > 0 && bytes.Compare(keys[i-1], key) >= 0 || bytes.Compare(key, lo) < 0 || hi != nil && bytes.Compare(key, hi) >= 0) {
			err = &badPageError{id, "has a key in the wrong place"}
		}
		if err != nil {
			return err
		}
		keys = append(keys, key)
		children = append(children, binary.NativeEndian.Uint64(g.data[BoltPageHeader+i*PageEntry+8:]))
	}
	keys = append(keys, hi)
	for i, child := range children {
		if err := p.tree(child, bucket, keys[i], keys[i+1]); err != nil {
			return err
		}
	}
	return nil
}

func (p *pageReader) leaf(g *page, bucket string, lo, hi []byte) error {
	if g.Kind != LeafPage {
		return &badPageError{g.Id, fmt.Sprintf("is of kind %#x", g.Kind)}
	}
	for i := range g.Count {
		key, value, err := g.entry(i, 4, 8, 12)
		if err != nil {
			return err
		}
		if p.last != nil && bytes.Compare(p.last, key) >= 0 || bytes.Compare(key, lo) < 0 || hi != nil && bytes.Compare(key, hi) >= 0 {
			return &badPageError{g.Id, "has a key in the wrong place"}
		}
		isBucket := binary.NativeEndian.Uint32(g.data[BoltPageHeader+i*PageEntry:])&bucketEntry != 0
		switch {
		case isBucket != (bucket == ""):
			return &badPageError{g.Id, "has an entry with the wrong bucket flag"}
		case isBucket:
			p.last = nil
			err = p.bucket(g.Id, string(key), value)
		default:
			err = p.visit(bucket, key, value)
		}
		if err != nil {
			return err
		}
		p.last = key
	}
	return nil
}

// bucket visits the entries of a bucket. A small bucket is stored inline in value.
func (p *pageReader) bucket(id uint64, name string, value []byte) error {
	if len(value) < bucketHeader || name == "" {
		return &badPageError{id, "has a damaged bucket"}
	}
	if root := binary.NativeEndian.Uint64(value); root != 0 {
		return p.tree(root, name, nil, nil)
	}
	if len(value) < bucketHeader+BoltPageHeader {
		return &badPageError{id, "has a damaged bucket"}
	}
	inline := ParsePage(value[bucketHeader:])
	inline.Id = id
	return p.leaf(inline, name, nil, nil)
}

// entry returns the key and value of the page's i-th entry. pos, keySize and valueSize are the
// offsets of those fields in the entry's header; valueSize is -1 for entries without a value.
func (g *page) entry(i, pos, keySize, valueSize int) (key, value []byte, err error) {
	at := BoltPageHeader + i*PageEntry
	if at+PageEntry > len(g.data) {
		return nil, nil, &badPageError{g.Id, "has too many entries"}
	}
	head := g.data[at:]
	from := uint64(binary.NativeEndian.Uint32(head[pos:]))
	mid := from + uint64(binary.NativeEndian.Uint32(head[keySize:]))
	to := mid
	if valueSize >= 0 {
		to += uint64(binary.NativeEndian.Uint32(head[valueSize:]))
	}
	if from < PageEntry || mid == from || to > uint64(len(head)) {
		return nil, nil, &badPageError{g.Id, "has an entry that extends past the page"}
	}
	return head[from:mid:mid], head[mid:to:to], nil
}
