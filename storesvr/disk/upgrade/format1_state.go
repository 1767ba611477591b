package upgrade

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// state.db of format 1 has the buckets "meta", "blocks" (uids, 256 to an entry),
// "records" (names) and "gaps". Each value ends with a checksum of its key and itself.

type visitRecord = func(terms.Key, state.Record, []state.Gap) error

type state1 struct {
	head1
	path string
	tx   *bbolt.Tx
}

func convertState1(path, dst string, build BuildState) error {
	head, err := verifyState1(path)
	if err != nil {
		return err
	}
	if head.meta == nil { // the state was never flushed, so all data is in the log or a snapshot
		return build(dst, nil)
	}
	db, err := format.OpenBolt(path, readOnly())
	if err != nil {
		return err
	}
	defer db.Close()

	r, w := io.Pipe()
	built := make(chan error, 1)
	go func() {
		err := build(dst, r)
		r.CloseWithError(err)
		built <- err
	}()
	err = format.Guard(path, "its records cannot be read", func() error {
		return db.View(func(tx *bbolt.Tx) error {
			_, err := snapshots.Write(w, state1{head, path, tx})
			return err
		})
	})
	w.CloseWithError(err)
	return cmp.Or(err, <-built)
}

// verifyState1 checks all pages and checksums of a format 1 state file, so that later reads need
// not.
func verifyState1(path string) (head head1, err error) {
	hasKeys := false
	err = format.ReadPages(path, func(bucket string, key, sealed []byte) error {
		value, err := format.Unseal(key, sealed)
		if err == nil && bucket == "meta" && string(key) == "state" {
			head, err = decodeHead1(value)
		}
		hasKeys = hasKeys || bucket != "meta"
		return corrupt(path, fmt.Sprintf("an entry of %q", bucket), err)
	})
	if err == nil && hasKeys && head.meta == nil {
		err = &format.CorruptError{Path: path, What: "it has keys but no meta state"}
	}
	return head, err
}

func (s state1) Each(visit visitRecord) error {
	gapBucket := s.tx.Bucket([]byte("gaps"))
	withGaps := func(k terms.Key, rec state.Record) error {
		gaps, err := decodeGaps1(unsealed(gapBucket.Get(format.AppendKey(nil, k))))
		if err != nil {
			return corrupt(s.path, "gaps of key "+k.String(), err)
		}
		return visit(k, rec, gaps)
	}
	byID := func(a, b terms.Space) int { return cmp.Compare(a.ID, b.ID) }
	for _, space := range slices.SortedFunc(slices.Values(s.meta.Spaces()), byID) {
		bucket, read := "records", s.readName
		if space.Kind == terms.KindUID {
			bucket, read = "blocks", s.readBlock
		}
		c, prefix := s.tx.Bucket([]byte(bucket)).Cursor(), binary.BigEndian.AppendUint16(nil, uint16(space.ID))
		for k, v := c.Seek(prefix); bytes.HasPrefix(k, prefix); k, v = c.Next() {
			if err := read(k, unsealed(v), withGaps); err != nil {
				return err
			}
		}
	}
	return nil
}

func unsealed(v []byte) []byte { return v[:max(0, len(v)-format.SumBytes)] }

func (s state1) readName(key, value []byte, visit func(terms.Key, state.Record) error) error {
	k, keyErr := format.DecodeKey(key)
	rec, err := decodeRecord1(value)
	if err := errors.Join(keyErr, err); err != nil {
		return corrupt(s.path, "a record", err)
	}
	return visit(k, rec)
}

// readBlock decodes the records of 256 consecutive uids. A block has a version (1 byte), four field
// widths (1 byte each) and a bitmap of used slots (32 bytes). Each used slot then has four
// little-endian fields: the counter value, the size of its reserved range, the ownership epoch and
// flags.
func (s state1) readBlock(key, value []byte, visit func(terms.Key, state.Record) error) error {
	const slots = 256
	var widths [4]byte
	var used [slots / 8]byte
	r := newReader1("block", value)
	r.Format(1, 1)
	r.Copy("widths", widths[:])
	r.Copy("bitmap", used[:])
	number := func(width byte) uint64 {
		var b [8]byte
		r.Copy("record", b[:width])
		return binary.LittleEndian.Uint64(b[:])
	}
	space, first := terms.SpaceID(binary.BigEndian.Uint16(key)), binary.BigEndian.Uint64(key[2:])*slots
	for slot := range uint64(slots) {
		if used[slot/8]>>(slot%8)&1 == 0 {
			continue
		}
		floor, span, epoch, flags := number(widths[0]), number(widths[1]), number(widths[2]), number(widths[3])
		rec := state.Record{
			Floor: terms.Seq(floor), Bound: terms.Seq(floor + span), Epoch: terms.Epoch(epoch),
			GapAtFloor: flags&1 != 0, Moved: flags&2 != 0,
		}
		if err := visit(terms.Key{Space: space, Hi: first + slot}, rec); err != nil {
			return err
		}
	}
	return corrupt(s.path, "a block", r.End())
}

// A format 1 record is the current encoding preceded by a version byte.
func decodeRecord1(b []byte) (state.Record, error) {
	rec, _, err := codec.DecodeRecord(b[min(1, len(b)):])
	return rec, err
}

// A format 1 gap list is the current encoding preceded by a version byte.
func decodeGaps1(b []byte) ([]state.Gap, error) {
	if len(b) == 0 {
		return nil, nil
	}
	const emptyRecordWithGaps = "\x08\x00\x00\x00"
	_, gaps, err := codec.DecodeRecord(append([]byte(emptyRecordWithGaps), b[1:]...))
	return gaps, err
}
