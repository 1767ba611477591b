package format

import (
	"bytes"
	"fmt"
	"unsafe"

	"go.etcd.io/bbolt"
)

// The free pages of a bbolt file still hold old records with valid checksums. A corrupted page
// pointer could lead to such a record, so records are accepted only from pages that are in use.

// Tx is a bbolt transaction together with the pages that were free when it began.
type Tx struct {
	*bbolt.Tx
	// The free-page set is nil if no check is needed, because the file is new or was just verified.
	free *FreePages
	// data is the address of the file's memory mapping, which changes only during a commit.
	data, pageSize uintptr
}

func NewTx(tx *bbolt.Tx, free *FreePages) *Tx {
	file := tx.DB().Info()
	return &Tx{Tx: tx, free: free, data: file.Data, pageSize: uintptr(file.PageSize)}
}

// FreePages is the immutable set of free pages after one transaction.
type FreePages struct {
	Tx int
	// Bits is a bitmap with one bit per page.
	Bits []uint64
}

// ReadFreePages returns the pages that were free when tx began. The caller must allow at most one
// commit between the start of tx and the end of this call, because a second commit overwrites the
// file header that the function reads.
//
// It reads bbolt's own mapping, which tx keeps in place. Opening the file again would stop the store
// whenever the process runs out of file descriptors.
func ReadFreePages(path string, tx *bbolt.Tx) (free *FreePages, err error) {
	file := tx.DB().Info()
	err = Guard(path, "its free pages cannot be read", func() error {
		data := unsafe.Slice((*byte)(unsafe.Add(nil, file.Data)), tx.Size())
		header := readBoltMeta(bytes.NewReader(data), int64(tx.ID()%2)*int64(file.PageSize))
		if header == nil || header.Txid != uint64(tx.ID()) {
			return ErrHeader(path)
		}
		p := pageReaderOf(data, header)
		if err := p.freeList(header.Free); err != nil {
			return &CorruptError{Path: path, What: "the list of its free pages", Err: err}
		}
		free = &FreePages{Tx: tx.ID(), Bits: p.seen}
		return nil
	})
	return free, err
}

func ErrHeader(path string) error {
	return &CorruptError{Path: path, What: "the header of its last transaction"}
}

// Page returns the number of the file page that contains b. If b is uncommitted data in memory, the
// result is out of range.
func (tx *Tx) Page(b []byte) uintptr {
	return (uintptr(unsafe.Pointer(unsafe.SliceData(b))) - tx.data) / tx.pageSize
}

func (tx *Tx) has(page uintptr) bool { return page < uintptr(tx.Size())/tx.pageSize }

// Check returns an error if the page is free.
func (tx *Tx) Check(page uintptr) error {
	if tx.free != nil && tx.has(page) && tx.free.Bits[page/64]>>(page%64)&1 != 0 {
		return fmt.Errorf("it was read from page %d, which is free", page)
	}
	return nil
}

// LastFreePages returns the free pages after the last commit. No write may run concurrently.
func LastFreePages(path string, db *bbolt.DB) (free *FreePages, err error) {
	err = db.View(func(tx *bbolt.Tx) error {
		free, err = ReadFreePages(path, tx)
		return err
	})
	return free, BoltError(path, "read", err)
}
