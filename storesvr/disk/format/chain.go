package format

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/bbolt"
)

// A lost record would restart its counter at 1, so the database entries form a linked list that
// reveals a missing entry. Each entry holds:
//
//   - the value
//   - a checksum of the next entry's key, or 0 in the last entry (4 bytes)
//   - a checksum of the fields above and of the entry's own key (4 bytes)
//
// A lookup reports "not found" only if the entry before the key links to the entry after it.

// ChainStart is the key of the chain's first entry, which has no value. It sorts before all other
// keys.
var ChainStart = []byte{0}

const linkBytes = 4

func LinkTo(next []byte) uint32 { return crc32.Checksum(next, Castagnoli) }

// Link is a database entry. It includes a checksum of the next entry's key, so that a missing entry
// is detected.
type Link struct {
	Key, Value []byte
	// Next is the checksum of the next entry's key, as computed by LinkTo.
	Next uint32
}

func OpenLink(key, sealed []byte) (Link, error) {
	v, err := Unseal(key, sealed)
	if err != nil {
		return Link{}, err
	}
	n := len(v) - linkBytes
	if n < 0 {
		return Link{}, fmt.Errorf("entry of %d bytes", len(v))
	}
	return Link{Key: key, Value: v[:n:n], Next: binary.LittleEndian.Uint32(v[n:])}, nil
}

// Sealed returns the entry's stored form, which ends with a checksum. OpenLink decodes it.
func (l *Link) Sealed() []byte {
	b := append(make([]byte, 0, len(l.Value)+linkBytes+SumBytes), l.Value...)
	return Seal(l.Key, binary.LittleEndian.AppendUint32(b, l.Next))
}

var ErrChain = errors.New("entries are missing, or out of place")

// Follows checks that this entry links to the given key, and returns an error if it does not. A nil
// key checks that this is the last entry.
func (l *Link) Follows(key []byte) error {
	if l.Next != LinkTo(key) || key != nil && bytes.Compare(l.Key, key) >= 0 {
		return ErrChain
	}
	return nil
}

// chainCursor is a bbolt cursor that verifies the entries it reads.
type chainCursor struct {
	*bbolt.Cursor
	tx *Tx
}

func (tx *Tx) cursor() *chainCursor {
	return &chainCursor{Cursor: tx.Bucket(BucketRecords).Cursor(), tx: tx}
}

// open decodes an entry of the chain. It fails if the entry belongs to another bucket or lies in a
// free page.
func (tx *Tx) open(key, sealed []byte) (Link, error) {
	l, err := OpenLink(key, sealed)
	if err == nil && len(key) != BlockKeyBytes && !bytes.Equal(key, ChainStart) {
		err = errors.New("it belongs to another bucket")
	}
	if err == nil {
		err = tx.Check(tx.Page(key))
	}
	if err != nil {
		return Link{}, err
	}
	return l, nil
}

// before returns the database entry before the given key. It fails unless that entry links to the
// next stored key, because a broken link means that an entry was lost.
func (c *chainCursor) before(key, next []byte) (Link, error) {
	k, sealed := c.Prev()
	if k == nil {
		return Link{}, ErrChain
	}
	l, err := c.tx.open(k, sealed)
	if err == nil {
		err = l.Follows(next)
	}
	if err == nil && (bytes.Compare(k, key) >= 0 || next != nil && bytes.Compare(next, key) < 0) {
		err = ErrChain
	}
	return l, err
}

// Chain reads entries in key order, and verifies that none is missing.
type Chain struct {
	cursor *chainCursor
	// At is the database entry at the reader's position. At.Key is nil after the last entry.
	At Link
}

func ReadChain(tx *Tx) *Chain { return &Chain{cursor: tx.cursor()} }

// SeekFloor moves to the last entry at or before key. That may be the sentinel first entry.
func (c *Chain) SeekFloor(key []byte) (err error) {
	found, sealed := c.cursor.Seek(key)
	if bytes.Equal(found, key) {
		return c.take(found, sealed)
	}
	c.At, err = c.cursor.before(key, found)
	return err
}

// Next moves to the next entry.
func (c *Chain) Next() error {
	last := c.At
	key, sealed := c.cursor.Next()
	if err := last.Follows(key); err != nil {
		return err
	}
	return c.take(key, sealed)
}

func (c *Chain) take(key, sealed []byte) (err error) {
	c.At = Link{}
	if key != nil {
		c.At, err = c.cursor.tx.open(key, sealed)
	}
	return err
}

// ChainWriter modifies entries in ascending key order and keeps their links valid. The caller calls
// Settle at the end.
type ChainWriter struct {
	bucket *bbolt.Bucket
	cursor *chainCursor
	found  Link
	// last is the most recently visited entry, and after is the next key. Writing the entry is
	// deferred, because it links to the next key, which may still be deleted or preceded by a new
	// one.
	last  Link
	after []byte
	dirty bool
}

func ChangeChain(tx *Tx) *ChainWriter {
	b := tx.Bucket(BucketRecords)
	b.FillPercent = 0.9 // bbolt's default would split pages too early and waste a third of the space
	return &ChainWriter{bucket: b, cursor: tx.cursor()}
}

// StartChain writes the sentinel first entry into a new bucket.
func StartChain(b *bbolt.Bucket) error {
	l := Link{Key: ChainStart, Next: LinkTo(nil)}
	return b.Put(l.Key, l.Sealed())
}

// find sets w.found to the entry of key, if there is one.
func (w *ChainWriter) find(key []byte) (err error) {
	w.found = Link{}
	if bytes.Equal(key, w.last.Key) {
		if err := w.Settle(); err != nil {
			return err
		}
	}
	if w.last.Key != nil && (w.after == nil || bytes.Compare(key, w.after) < 0) {
		return nil // the key falls between two linked entries, so it does not exist
	}
	if !bytes.Equal(key, w.after) {
		if err := w.Settle(); err != nil {
			return err
		}
	}
	at, sealed := w.cursor.Seek(key)
	if bytes.Equal(at, key) {
		w.found, err = w.cursor.tx.open(at, sealed)
		return err
	}
	if w.last.Key != nil {
		return ErrChain // an entry was lost: the previous entry links to a key that is not stored
	}
	w.last, err = w.cursor.before(key, at)
	w.after = at
	return err
}

// Put sets the value of a key, or removes the key if the value is empty. Successive calls must pass keys in
// ascending order. Put retains key.
func (w *ChainWriter) Put(key, value []byte) error {
	if err := w.find(key); err != nil {
		return err
	}
	if len(value) == 0 {
		return w.remove(key)
	}
	if w.found.Key != nil {
		l := Link{Key: key, Value: value, Next: w.found.Next}
		return w.bucket.Put(key, l.Sealed())
	}
	after := w.after
	w.last.Next, w.dirty = LinkTo(key), true
	if err := w.Settle(); err != nil {
		return err
	}
	w.last, w.after, w.dirty = Link{Key: key, Value: bytes.Clone(value), Next: LinkTo(after)}, after, true
	return nil
}

func (w *ChainWriter) remove(key []byte) error {
	if w.found.Key == nil {
		return nil
	}
	if w.last.Key == nil {
		w.cursor.Seek(key)
		var err error
		if w.last, err = w.cursor.before(key, w.found.Key); err != nil {
			return err
		}
	}
	w.cursor.Seek(key)
	next, _ := w.cursor.Next()
	if err := w.found.Follows(next); err != nil {
		return err
	}
	w.last.Next, w.after, w.dirty = LinkTo(next), next, true
	return w.bucket.Delete(key)
}

// Settle writes the last buffered entry. It must be called after the last Put.
func (w *ChainWriter) Settle() error {
	last, dirty := w.last, w.dirty
	w.last, w.after, w.dirty = Link{}, nil, false
	if !dirty {
		return nil
	}
	return w.bucket.Put(last.Key, last.Sealed())
}
