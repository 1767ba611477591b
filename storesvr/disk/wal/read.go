package wal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// Read verifies the whole file, and returns its records from the Cursor that raft.db holds. It changes
// nothing. With the zero Cursor, the file must be absent or unused.
//
// Appending must resume at the returned Cursor, and only after raft.db has stored it. That Cursor lies
// beyond every sector of the file, so the remains of a torn record never become part of a new one.
func Read(path string, from Cursor) (records [][]byte, resume Cursor, err error) {
	return read(path, from, false)
}

// Salvage is like Read, but accepts damage in sectors that cannot hold an acknowledged record after the Cursor.
// Nothing may be appended to such a file.
func Salvage(path string, from Cursor) (records [][]byte, resume Cursor, err error) {
	return read(path, from, true)
}

func read(path string, from Cursor, salvage bool) (records [][]byte, resume Cursor, err error) {
	named := from != Cursor{}
	r, err := readRing(path)
	if err == nil && !salvage {
		err = r.damage
	}
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && named:
		const reason = "this node has run with it, but the file is gone"
		return nil, Cursor{}, &format.MissingError{Path: path, Reason: reason, Remedy: format.RemedyWipe}
	case missing:
		return nil, Cursor{}, nil
	case err != nil:
		return nil, Cursor{}, err
	case !named && r.end <= fileSectors:
		return nil, Cursor{}, nil // The node stopped between creating the file and naming it.
	case r.file != from.File:
		return nil, Cursor{}, corrupt(path, "it does not belong to this %s", format.RaftFile)
	case r.mayEndAt() < from.Synced:
		return nil, Cursor{}, corrupt(path, "it is older than %s: it ends at position %d, before %d",
			format.RaftFile, r.end, from.Synced)
	}

	next := from.Next
	for {
		record, whole := r.recordAt(next)
		if !whole {
			break
		}
		records = append(records, record)
		next += sectorsFor(len(record))
	}
	if r.damage != nil && !r.wasNeverWhole(next) {
		return nil, Cursor{}, r.damage
	}
	// A record is begun only when the previous one is durable, so only the last one can be torn.
	for _, s := range r.sectors {
		if s.position >= next && s.start != next {
			return nil, Cursor{}, corrupt(path, "the record at position %d is missing, but a later one exists, "+
				"so the disk has lost a write or %s is an old copy", next, format.RaftFile)
		}
	}
	// Synced stays as it is. After a kill or a failed sync, the last record may be only in the kernel's
	// cache, and never reach the disk.
	nextPage := (max(next, r.end)/pageSectors + 1) * pageSectors
	return records, Cursor{File: from.File, Next: nextPage, Synced: from.Synced}, nil
}

// ring is the contents of a file.
type ring struct {
	// sectors has the zero value for each damaged sector, and damage describes the first of them.
	sectors []sector
	damage  error
	// file is the ID in the intact sectors.
	file uint64
	// end follows the highest position of any sector.
	end uint64
}

func readRing(path string) (*ring, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, &format.IOError{Path: path, Op: "open", Err: err}
	}
	defer f.Close()
	b := make([]byte, fileBytes+1) // The additional byte reveals a file that is too long.
	n, err := io.ReadFull(f, b)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, &format.IOError{Path: path, Op: "read", Err: err}
	}
	return decodeRing(path, b[:n])
}

func decodeRing(path string, b []byte) (*ring, error) {
	if len(b) != fileBytes {
		return nil, corrupt(path, "its size is not %d bytes", fileBytes)
	}
	r := &ring{sectors: make([]sector, fileSectors)}
	for i := range r.sectors {
		offset := i * sectorBytes
		s, valid := decodeSector(b[offset : offset+sectorBytes])
		inPlace := offsetOf(s.position) == offset && (r.file == 0 || s.file == r.file)
		switch {
		case valid && inPlace:
			r.sectors[i], r.file, r.end = s, s.file, max(r.end, s.position+1)
		case r.damage != nil:
		case !valid:
			r.damage = corrupt(path, "sector %d: %v", i, format.ErrChecksum)
		default:
			r.damage = corrupt(path, "sector %d was written for another place", i)
		}
	}
	if r.file == 0 {
		return nil, r.damage
	}
	return r, nil
}

func (r *ring) isDamaged(position uint64) bool { return r.sectors[position%fileSectors].file == 0 }

// mayEndAt returns end, plus the damaged sectors that follow it.
func (r *ring) mayEndAt() uint64 {
	end := r.end
	for r.isDamaged(end) {
		end++
	}
	return end
}

// wasNeverWhole reports whether an intact sector of an earlier lap lies within the record that would start at a
// position. That record was then never acknowledged, and the log ends before it.
func (r *ring) wasNeverWhole(start uint64) bool {
	sectors := uint64(pageSectors)
	if first := r.sectors[start%fileSectors]; first.position == start {
		sectors = sectorsFor(int(first.length))
	}
	for position := start; position < start+sectors; position++ {
		if !r.isDamaged(position) && r.sectors[position%fileSectors].position < start {
			return true
		}
	}
	return false
}

// recordAt returns the record that starts at a position. It returns false unless all its sectors,
// including the padding, were written.
func (r *ring) recordAt(start uint64) (record []byte, whole bool) {
	want := r.sectors[start%fileSectors].header
	want.start = start
	end := start + sectorsFor(int(want.length))
	for want.position = start; want.position < end; want.position++ {
		s := r.sectors[want.position%fileSectors]
		if s.header != want {
			return nil, false
		}
		record = append(record, s.payload...)
	}
	return record[:want.length], true
}

func corrupt(path, number string, args ...any) error {
	return &format.CorruptError{Path: path, What: fmt.Sprintf(number, args...)}
}
