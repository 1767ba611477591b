package files

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/bbolt"
)

// A key without a record starts at 1, so that "there is none" needs a proof as much as a
// record does. In the bucket of records, therefore, each entry says which one
// comes next, and its checksum is over that, too:
//
//	what it holds · checksum of the next entry's key, 0 if it is the last (4) · checksum of all that and of its own key (4)
//
// A key is not there if the entry before it names one after it. Whatever damage makes a
// search end in a wrong place, or an entry vanish, breaks the chain there.

// ChainStart is the key of the first entry, which holds nothing. It is below all others.
var ChainStart = []byte{0}

const linkBytes = 4

func LinkTo(next []byte) uint32 { return crc32.Checksum(next, Castagnoli) }

// Link is one entry of a chain.
type Link struct {
	Key, Value []byte
	// Next is LinkTo the entry after it.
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

// Sealed is what OpenLink reads.
func (l *Link) Sealed() []byte {
	b := append(make([]byte, 0, len(l.Value)+linkBytes+SumBytes), l.Value...)
	return Seal(l.Key, binary.LittleEndian.AppendUint32(b, l.Next))
}

var ErrChain = errors.New("entries are missing, or out of place")

// Follows checks that key (nil: the end) comes right after the entry.
func (l *Link) Follows(key []byte) error {
	if l.Next != LinkTo(key) || key != nil && bytes.Compare(l.Key, key) >= 0 {
		return ErrChain
	}
	return nil
}

// chainCursor finds entries, and proves that they are of the chain.
type chainCursor struct {
	*bbolt.Cursor
	tx *Tx
}

func (tx *Tx) cursor() *chainCursor {
	return &chainCursor{Cursor: tx.Bucket(BucketRecords).Cursor(), tx: tx}
}

// open is OpenLink of an entry that the cursor is on.
func (c *chainCursor) open(key, sealed []byte) (Link, error) {
	l, err := OpenLink(key, sealed)
	if err == nil && len(key) != BlockKeyBytes && !bytes.Equal(key, ChainStart) {
		err = errors.New("it belongs to another bucket")
	}
	if err == nil {
		err = c.tx.Check(c.tx.Page(key))
	}
	if err != nil {
		return Link{}, err
	}
	return l, nil
}

// before answers the entry before the one that a search for key has ended at, which is
// beyond the key, and so proves that nothing is between them. The cursor stays on it.
func (c *chainCursor) before(key, next []byte) (Link, error) {
	k, sealed := c.Prev()
	if k == nil {
		return Link{}, ErrChain
	}
	l, err := c.open(k, sealed)
	if err == nil {
		err = l.Follows(next)
	}
	if err == nil && (bytes.Compare(k, key) >= 0 || next != nil && bytes.Compare(next, key) < 0) {
		err = ErrChain
	}
	return l, err
}

// Chain reads the records in order of their keys.
type Chain struct {
	cursor *chainCursor
	// At is the present entry; nil key: all were passed.
	At Link
}

func ReadChain(tx *Tx) *Chain { return &Chain{cursor: tx.cursor()} }

// Find looks one entry up. The present one is undefined afterwards.
func (c *Chain) Find(key []byte) (value []byte, known bool, err error) {
	next, sealed := c.cursor.Seek(key)
	if bytes.Equal(next, key) {
		l, err := c.cursor.open(next, sealed)
		return l.Value, err == nil, err
	}
	_, err = c.cursor.before(key, next)
	return nil, false, err
}

// Seek goes to the first entry at or after a key.
func (c *Chain) Seek(key []byte) error {
	found, sealed := c.cursor.Seek(key)
	if !bytes.Equal(found, key) {
		if _, err := c.cursor.before(key, found); err != nil {
			return err
		}
		found, sealed = c.cursor.Next()
	}
	return c.take(found, sealed)
}

// SeekFloor goes to the last entry at or before a key. That may be ChainStart.
func (c *Chain) SeekFloor(key []byte) (err error) {
	found, sealed := c.cursor.Seek(key)
	if bytes.Equal(found, key) {
		return c.take(found, sealed)
	}
	c.At, err = c.cursor.before(key, found)
	return err
}

// Next goes to the entry after the present one.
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
		c.At, err = c.cursor.open(key, sealed)
	}
	return err
}

// ChainWriter changes them in ascending order of keys: find, then put.
type ChainWriter struct {
	bucket *bbolt.Bucket
	cursor *chainCursor
	// found is what find has found; nil key: nothing.
	found Link
	// last is an entry before the next change, and after is the key that follows it, nil
	// for the end. As that may change yet, last is written (if it is dirty) only by settle.
	last  Link
	after []byte
	dirty bool
}

func ChangeChain(tx *Tx) *ChainWriter {
	b := tx.Bucket(BucketRecords)
	b.FillPercent = 0.9 // else a page has two blocks where three are room for
	return &ChainWriter{bucket: b, cursor: tx.cursor()}
}

// StartChain makes a new bucket a chain.
func StartChain(b *bbolt.Bucket) error {
	l := Link{Key: ChainStart, Next: LinkTo(nil)}
	return b.Put(l.Key, l.Sealed())
}

// Find looks up what a key, which is not below the last one, has.
func (w *ChainWriter) Find(key []byte) (value []byte, known bool, err error) {
	w.found = Link{}
	if bytes.Equal(key, w.last.Key) {
		if err := w.Settle(); err != nil { // it comes once more
			return nil, false, err
		}
	}
	if w.last.Key != nil && (w.after == nil || bytes.Compare(key, w.after) < 0) {
		return nil, false, nil // last proves it
	}
	if !bytes.Equal(key, w.after) {
		if err := w.Settle(); err != nil {
			return nil, false, err
		}
	}
	at, sealed := w.cursor.Seek(key)
	if bytes.Equal(at, key) {
		w.found, err = w.cursor.open(at, sealed)
		return w.found.Value, err == nil, err
	}
	if w.last.Key != nil {
		return nil, false, ErrChain // last says that it is there
	}
	w.last, err = w.cursor.before(key, at)
	w.after = at
	return nil, false, err
}

// Put gives the key that was looked up a value; an empty one removes it. It keeps the key.
func (w *ChainWriter) Put(key, value []byte) error {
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

// remove deletes the key that was looked up, if it is there.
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

// Settle writes what is still open. It comes last.
func (w *ChainWriter) Settle() error {
	last, dirty := w.last, w.dirty
	w.last, w.after, w.dirty = Link{}, nil, false
	if !dirty {
		return nil
	}
	return w.bucket.Put(last.Key, last.Sealed())
}
