// Package wal is the write-ahead file of the Raft log: a ring of records, each of which is durable
// after one sync.
//
// The file never changes its size, and all its blocks are written when it is created. A sync therefore
// has no metadata to commit. The owner moves the records to another file, and stores a Cursor there
// with them. Only then may their space be reused.
//
// Every sector has a checksum, also the unused ones, and a disk writes a sector either completely or
// not at all. That tells the two kinds of damage apart. A power cut leaves valid sectors of an
// earlier lap within the last record, which was not acknowledged and is dropped. Any invalid sector
// is corruption. DESIGN.md describes the format and its limits.
package wal

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// DirectoryFormat is the format of a data directory that may use the file. Releases without the file
// refuse that format, and so cannot overlook its records.
const DirectoryFormat = 5

// recordSectorsMax limits a record to a quarter of the file.
const recordSectorsMax = fileSectors / 4

// Cursor is a place between two records of a particular file. The zero Cursor names no file.
type Cursor struct {
	// File is the random ID of the file.
	File uint64
	// Next is the position of the next record.
	Next uint64
	// Synced is the end of a record that is known to be on the disk. A file that has not reached it is
	// an old copy. It equals Next, unless no record was appended since the file was opened.
	Synced uint64
}

// BytesSince returns how much of the file was filled after an earlier Cursor.
func (c Cursor) BytesSince(earlier Cursor) uint64 { return (c.Next - earlier.Next) * sectorBytes }

// File is a write-ahead file that is open for appending. It is not safe for concurrent use.
type File struct {
	file *os.File
	// sync is a field so that tests can observe it and make it fail.
	sync func(*os.File) error
	end  Cursor
	// buffer holds the sectors of the latest record.
	buffer []byte
}

// Create atomically replaces the file at path with an empty one, and returns its beginning. It fails with ENOSPC
// unless as much space again stays free, because a disk that it filled even briefly could stop the store.
func Create(path string) (Cursor, error) {
	if free, err := format.Free(filepath.Dir(path)); err == nil && free < 2*fileBytes {
		err := fmt.Errorf("it needs %d MiB free: %w", 2*fileBytes>>20, syscall.ENOSPC)
		return Cursor{}, &format.IOError{Path: path, Op: "create", Err: err}
	}
	var random [8]byte
	_, _ = rand.Read(random[:]) // it never fails
	id := binary.LittleEndian.Uint64(random[:]) | 1
	err := durable.Write(path, durable.Private, func(w io.Writer) error { return writeEmpty(w, id) })
	if err != nil {
		return Cursor{}, &format.IOError{Path: path, Op: "create", Err: err}
	}
	return Cursor{File: id, Next: fileSectors, Synced: fileSectors}, nil
}

// writeEmpty writes the first lap. It writes a page at a time, because the kernel may cache a larger
// write as one unit, and then writes the whole unit again whenever a part of it changes.
func writeEmpty(w io.Writer, id uint64) error {
	page := make([]byte, 0, pageBytes)
	for position := range uint64(fileSectors) {
		page = appendSector(page, header{file: id, position: position}, nil)
		if len(page) < pageBytes {
			continue
		}
		if _, err := w.Write(page); err != nil {
			return err
		}
		page = page[:0]
	}
	return nil
}

// Open opens the file for appending at a Cursor from Create or Read.
func Open(path string, end Cursor) (*File, error) {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, &format.IOError{Path: path, Op: "open", Err: err}
	}
	return &File{file: file, sync: syncData, end: end}, nil
}

// Fits reports whether a record of the given size can be appended without overwriting the records
// from keep on.
func (f *File) Fits(length int, keep Cursor) bool {
	sectors := sectorsFor(length)
	return sectors <= recordSectorsMax && f.end.Next+sectors <= keep.Next+fileSectors
}

// Append durably writes a record that Fits, and returns its end. After an error, the caller must not
// append again: the kernel may have marked the unwritten pages as clean, so that a later sync would
// succeed without them.
func (f *File) Append(record []byte) (Cursor, error) {
	start := f.end.Next
	end := start + sectorsFor(len(record))
	h := header{file: f.end.File, start: start, length: uint32(len(record))}
	f.buffer = f.buffer[:0]
	for h.position = start; h.position < end; h.position++ {
		n := min(len(record), payloadBytes)
		f.buffer, record = appendSector(f.buffer, h, record[:n]), record[n:]
	}
	if err := f.writeAround(offsetOf(start), f.buffer); err != nil {
		return Cursor{}, &format.IOError{Path: f.file.Name(), Op: "write", Err: err}
	}
	if err := f.sync(f.file); err != nil {
		return Cursor{}, &format.IOError{Path: f.file.Name(), Op: "sync", Err: err}
	}
	f.end.Next, f.end.Synced = end, end
	return f.end, nil
}

// writeAround writes at an offset, and continues at the beginning of the file if it reaches the end.
func (f *File) writeAround(offset int, b []byte) error {
	n := min(len(b), fileBytes-offset)
	_, err := f.file.WriteAt(b[:n], int64(offset))
	if err == nil && n < len(b) {
		_, err = f.file.WriteAt(b[n:], 0)
	}
	return err
}

// Close closes the file.
func (f *File) Close() error {
	if err := f.file.Close(); err != nil {
		return &format.IOError{Path: f.file.Name(), Op: "close", Err: err}
	}
	return nil
}
