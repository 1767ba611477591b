package upgrade

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A format 1 snapshot is a 12-byte header followed by chunks. Each chunk has a kind (1 byte), a
// length (4), a checksum (4) and a payload. The metadata chunk comes first, then all records, all
// gaps and a trailer.
const (
	snapshotHeaderBytes1 = 12
	chunkHeaderBytes1    = 9

	chunkHead1    = 1
	chunkRecords1 = 2
	chunkGaps1    = 3
)

// snapshotMeta is Raft's meta.json. CRC covers the whole of state.bin.
type snapshotMeta struct {
	raft.SnapshotMeta
	CRC []byte
}

// convertSnapshot1 converts only the newest snapshot, because Raft uses no other.
func convertSnapshot1(src, dst string) error {
	store, err := snapshots.Open(dst, 1, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	dir := filepath.Join(src, snapshots.SnapshotsDir)
	meta, err := newestSnapshot(dir)
	if err != nil || meta.ID == "" {
		return err
	}
	f, err := os.Open(filepath.Join(dir, meta.ID, "state.bin"))
	if err != nil {
		return err
	}
	defer f.Close()
	source, err := openSnapshot1(f, meta.CRC)
	if err != nil {
		return corrupt(f.Name(), "the snapshot cannot be read", err)
	}
	_, peerEncoder := raft.NewInmemTransport("")
	sink, err := store.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, peerEncoder)
	if err != nil {
		return err
	}
	if _, err := snapshots.Write(sink, source); err != nil {
		return errors.Join(fmt.Errorf("convert %s: %w", f.Name(), err), sink.Cancel())
	}
	return sink.Close()
}

// newestSnapshot returns the metadata of the newest snapshot. It bypasses Raft's snapshot store,
// which writes to the directory and silently skips damaged snapshots.
func newestSnapshot(dir string) (newest snapshotMeta, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return newest, err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name(), "meta.json")
		if !e.IsDir() || strings.HasSuffix(e.Name(), snapshots.HalfSnapshot) || !exists(path) {
			continue // the snapshot was still being written or removed
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return newest, err
		}
		var m snapshotMeta
		if err := json.Unmarshal(b, &m); err != nil || m.ID != e.Name() || !strings.HasPrefix(m.ID, fmt.Sprintf("%d-%d-", m.Term, m.Index)) {
			return newest, &format.CorruptError{Path: path, What: "it does not describe this snapshot", Err: err}
		}
		if cmp.Or(cmp.Compare(m.Term, newest.Term), cmp.Compare(m.Index, newest.Index)) > 0 {
			newest = m
		}
	}
	return newest, nil
}

type snapshot1 struct {
	head1
	file io.ReaderAt
}

func openSnapshot1(f *os.File, crc []byte) (*snapshot1, error) {
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	if _, err := io.Copy(sum, f); err != nil {
		return nil, err
	}
	if !bytes.Equal(sum.Sum(nil), crc) {
		return nil, format.ErrChecksum
	}
	s := &snapshot1{file: f}
	payload, err := s.cursor(chunkHead1).nextChunk()
	if err == nil {
		s.head1, err = decodeHead1(payload)
	}
	return s, err
}

// Each visits every record with its gaps. The file stores records and gaps separately, both in key
// order.
func (s *snapshot1) Each(visit visitRecord) error {
	records, gapLists := s.cursor(chunkRecords1), s.cursor(chunkGaps1)
	moreGaps := gapLists.next()
	for records.next() {
		rec, err := decodeRecord1(records.value)
		var gaps []state.Gap
		if err == nil && moreGaps && gapLists.key == records.key {
			gaps, err = decodeGaps1(gapLists.value)
			moreGaps = gapLists.next()
		}
		if err == nil {
			err = visit(records.key, rec, gaps)
		}
		if err != nil {
			return err
		}
	}
	if err := errors.Join(records.err, gapLists.err); err != nil || !moreGaps {
		return err
	}
	return fmt.Errorf("key %v has gaps but no record", gapLists.key)
}

type cursor1 struct {
	file   io.ReaderAt
	kind   byte
	offset int64
	chunk  reader1

	key   terms.Key
	value []byte
	err   error
}

func (s *snapshot1) cursor(kind byte) *cursor1 {
	return &cursor1{file: s.file, kind: kind, offset: snapshotHeaderBytes1, chunk: newReader1("snapshot", nil)}
}

func (c *cursor1) nextChunk() ([]byte, error) {
	for {
		var h [chunkHeaderBytes1]byte
		if _, err := c.file.ReadAt(h[:], c.offset); err != nil || h[0] > c.kind {
			return nil, err
		}
		start, size := c.offset+chunkHeaderBytes1, int64(binary.LittleEndian.Uint32(h[1:]))
		c.offset = start + size
		if h[0] == c.kind && size > 0 {
			payload := make([]byte, size)
			_, err := c.file.ReadAt(payload, start)
			return payload, err
		}
	}
}

func (c *cursor1) next() bool {
	if c.chunk.Offset() == c.chunk.size {
		var payload []byte
		if payload, c.err = c.nextChunk(); c.err != nil || payload == nil {
			return false
		}
		c.chunk = newReader1("snapshot", payload)
	}
	var key [format.KeyBytes]byte
	c.chunk.Copy("key", key[:])
	c.value = c.chunk.Bytes("value")
	if c.key, c.err = format.DecodeKey(key[:]); c.chunk.Bad() {
		c.err = c.chunk.End()
	}
	return c.err == nil
}
