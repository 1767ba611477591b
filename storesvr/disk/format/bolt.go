package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/pack"
)

const (
	// BoltMmapBytes reserves address space so that a growing file rarely has to be remapped.
	// Remapping waits for a running snapshot's read transaction, and blocks all other reads
	// meanwhile. The reservation uses no physical memory.
	BoltMmapBytes = 16 << 30
	boltFilePerm  = 0o600
	// pageBytes is the page size of new files. A commit writes whole pages, so the kernel's size, which
	// is 64 KiB on some machines, would multiply the writes. An existing file keeps its own.
	pageBytes       = 4096
	BoltLockTimeout = time.Second
)

// BoltOptions returns the default options for a store's bbolt files. Commits are synced. The
// freelist is rebuilt on opening instead of stored, because writing it with each commit makes large
// files slow.
func BoltOptions() *bbolt.Options {
	return &bbolt.Options{
		Timeout:         BoltLockTimeout,
		PageSize:        pageBytes,
		NoFreelistSync:  true,
		FreelistType:    bbolt.FreelistMapType,
		InitialMmapSize: BoltMmapBytes,
	}
}

// OpenBolt checks a bbolt file's headers and length, and then opens it. Without the check, bbolt
// would turn an empty file into a new database and crash on a truncated one.
func OpenBolt(path string, o *bbolt.Options) (db *bbolt.DB, err error) {
	if err := CheckBolt(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	err = Guard(path, "open", func() error {
		var err error
		db, err = bbolt.Open(path, boltFilePerm, o)
		return err
	})
	durable.Own(path)
	return db, BoltError(path, "open", err)
}

// BoltError converts a bbolt error to one of this package's error types.
func BoltError(path, op string, err error) error {
	var ce *CorruptError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &ce), pack.IsNewer(err):
		return err
	case errors.Is(err, berrors.ErrTimeout):
		return &InUseError{Path: path}
	case errors.Is(err, berrors.ErrInvalid), errors.Is(err, berrors.ErrChecksum), errors.Is(err, berrors.ErrVersionMismatch):
		return &CorruptError{Path: path, What: "not a database", Err: err}
	}
	return &IOError{Path: path, Op: op, Err: err}
}

// Guard runs f and converts a panic or memory fault into a CorruptError. bbolt fails in those ways
// when it reads a corrupt page.
func Guard(path, doing string, f func() error) (err error) {
	old := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(old)
		if r := recover(); r != nil {
			cause, ok := r.(error)
			if !ok {
				cause = fmt.Errorf("%v", r)
			}
			err = &CorruptError{Path: path, What: doing, Err: cause}
		}
	}()
	return f()
}

const (
	boltMagic   = 0xED0CDAED
	boltVersion = 2
	// BoltPageHeader is the size of a page header in version 2 of bbolt's file format.
	BoltPageHeader = 16
	boltMetaBytes  = 64
)

// CheckBolt returns an error if a file is not a complete bbolt database, and os.ErrNotExist if it
// does not exist.
func CheckBolt(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err != nil {
		return &IOError{Path: path, Op: "open", Err: err}
	}
	defer f.Close()
	_, err = ReadHeaders(path, f)
	return err
}

// ReadHeaders returns the newer of the file's two header pages, and fails if either is damaged.
// bbolt would silently fall back to the older header and so lose the last transaction, which may
// hold a vote or acknowledged entries. A crash cannot tear a header, because it fits in one disk
// sector.
func ReadHeaders(path string, f *os.File) (*boltMeta, error) {
	fi, err := f.Stat()
	if err != nil {
		return nil, &IOError{Path: path, Op: "stat", Err: err}
	}
	if fi.Size() == 0 {
		return nil, &CorruptError{Path: path, What: "it is empty"}
	}
	newer := readBoltMeta(f, 0)
	if newer == nil {
		return nil, &CorruptError{Path: path, What: "its first header page is damaged"}
	}
	other := readBoltMeta(f, int64(newer.pageSize))
	if other == nil {
		return nil, &CorruptError{Path: path, What: "its second header page is damaged"}
	}
	if other.Txid > newer.Txid {
		newer = other
	}
	if uint64(fi.Size())/uint64(newer.pageSize) < newer.Pages {
		return nil, &CorruptError{Path: path, What: fmt.Sprintf("it is cut short: %d bytes, its header says %d pages of %d", fi.Size(), newer.Pages, newer.pageSize)}
	}
	return newer, nil
}

type boltMeta struct {
	pageSize uint32
	// Root is the page that lists the buckets, and Free is the page of the freelist.
	Root, Free uint64
	Pages      uint64
	Txid       uint64
}

func readBoltMeta(r io.ReaderAt, off int64) *boltMeta {
	var b [boltMetaBytes]byte
	if _, err := r.ReadAt(b[:], off+BoltPageHeader); err != nil {
		return nil
	}
	e := binary.NativeEndian
	h := fnv.New64a()
	h.Write(b[:56])
	if e.Uint32(b[0:]) != boltMagic || e.Uint32(b[4:]) != boltVersion || e.Uint64(b[56:]) != h.Sum64() {
		return nil
	}
	m := &boltMeta{pageSize: e.Uint32(b[8:]), Root: e.Uint64(b[16:]), Free: e.Uint64(b[32:]), Pages: e.Uint64(b[40:]), Txid: e.Uint64(b[48:])}
	if m.pageSize < 512 || m.Pages > 1<<48 {
		return nil
	}
	return m
}
