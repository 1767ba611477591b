package counters

import (
	"bytes"
	"container/heap"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// This file sorts counters into the order of the stores, in bounded memory.

// A spool sorts up to spoolChunk counters or spoolChunkBytes at a time, and keeps two such chunks in
// memory.
const (
	spoolChunk      = 1 << 18
	spoolChunkBytes = 32 << 20
)

// SpooledRow is a counter and its number.
type SpooledRow struct {
	// Space and Position place the counter in the order in which the stores keep keys.
	Space    terms.SpaceID
	Position terms.Position
	Key      string
	Number   int64
	// Line and Identity are those of the Row.
	Line     int
	Identity uint64
	// IsFingerprint is true if Key is the text of a fingerprint.
	IsFingerprint bool
}

// SameCounter reports whether two rows have the same key.
func (c *SpooledRow) SameCounter(other *SpooledRow) bool {
	return c.Space == other.Space && c.Position == other.Position &&
		c.Key == other.Key && c.IsFingerprint == other.IsFingerprint
}

// Spool holds validated counters until all input is read, and returns them in key order. The stores
// then write each part of their file once, instead of the whole file for every flush. The spool
// overflows into a temporary file, as sorted chunks.
type Spool struct {
	// Dir is the directory of the temporary file, or "" for the system's.
	Dir string
	// Count is the number of rows.
	Count uint64
	tail  chunk

	// One chunk is sorted and written while the next is read. That goroutine owns the fields below
	// until it ends.
	writing sync.WaitGroup
	full    chunk
	file    *os.File
	// ends holds the offset in the file at which each chunk ends.
	ends []int64
	err  error
}

// Add buffers a row.
func (s *Spool) Add(c SpooledRow) error {
	s.Count++
	s.tail.add(&c)
	if len(s.tail.places) < spoolChunk && len(s.tail.encoded) < spoolChunkBytes {
		return nil
	}
	if err := s.awaitWrite(); err != nil {
		return err
	}
	s.full, s.tail = s.tail, s.full.emptied()
	s.writing.Go(func() { s.err = s.writeChunk(&s.full) })
	return nil
}

func (s *Spool) awaitWrite() error {
	s.writing.Wait()
	switch {
	case s.err == nil:
		return nil
	case s.Dir != "":
		return fmt.Errorf("cannot buffer the counters: %w: free up space in %s", s.err, s.Dir)
	}
	return fmt.Errorf("cannot buffer the counters: %w: set TMPDIR to a writable directory with free space", s.err)
}

func (s *Spool) writeChunk(c *chunk) (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.Dir, "seqctl-import-"); err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // unlink now, so that a killed process leaves no file
	}
	if err := c.writeSorted(s.file); err != nil {
		return err
	}
	end, err := s.file.Seek(0, io.SeekCurrent)
	s.ends = append(s.ends, end)
	return err
}

// readerHeap implements heap.Interface, with the reader of the lowest key first.
type readerHeap []*chunkReader

func (h readerHeap) Len() int           { return len(h) }
func (h readerHeap) Less(i, j int) bool { return h[i].precedes(h[j]) }
func (h readerHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *readerHeap) Push(r any)        { *h = append(*h, r.(*chunkReader)) }

func (h *readerHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// Each visits the rows in key order, and those of one key in line order.
func (s *Spool) Each(visit func(SpooledRow) error) error {
	return s.eachEncoded(func(e encodedCounter) error { return visit(e.decode()) })
}

// EachCounter visits every key once, with its highest number.
func (s *Spool) EachCounter(visit func(SpooledRow) error) error {
	var held SpooledRow
	started := false
	err := s.Each(func(c SpooledRow) error {
		if started && c.SameCounter(&held) {
			held.Number = max(held.Number, c.Number)
			return nil
		}
		if started {
			if err := visit(held); err != nil {
				return err
			}
		}
		held, started = c, true
		return nil
	})
	if err != nil || !started {
		return err
	}
	return visit(held)
}

// EachSharingPlace is like Each, but leaves out the rows that are alone in their place, and so have a
// key of their own. It does not decode those, which makes it much quicker.
func (s *Spool) EachSharingPlace(visit func(SpooledRow) error) error {
	var first encodedCounter // the first row of the current place
	visitedFirst := false
	return s.eachEncoded(func(e encodedCounter) error {
		if first == nil || first.place() != e.place() {
			first, visitedFirst = append(first[:0], e...), false
			return nil
		}
		if !visitedFirst {
			visitedFirst = true
			if err := visit(first.decode()); err != nil {
				return err
			}
		}
		return visit(e.decode())
	})
}

// eachEncoded merges the chunks. visit must not retain its argument.
func (s *Spool) eachEncoded(visit func(encodedCounter) error) error {
	if err := s.awaitWrite(); err != nil {
		return err
	}
	var readers readerHeap
	if len(s.tail.places) > 0 {
		var sorted bytes.Buffer
		if err := s.tail.writeSorted(&sorted); err != nil {
			return err
		}
		readers = append(readers, newChunkReader(&sorted))
	}
	start := int64(0)
	for _, end := range s.ends {
		readers = append(readers, newChunkReader(io.NewSectionReader(s.file, start, end-start)))
		start = end
	}
	for _, r := range readers {
		if err := r.next(); err != nil {
			return err
		}
	}
	heap.Init(&readers)
	for len(readers) > 0 {
		if err := visit(readers[0].at); err != nil {
			return err
		}
		switch err := readers[0].next(); {
		case err == nil:
			heap.Fix(&readers, 0)
		case errors.Is(err, io.EOF):
			heap.Pop(&readers)
		default:
			return err
		}
	}
	return nil
}

// Close removes the temporary file.
func (s *Spool) Close() {
	s.writing.Wait()
	if s.file != nil {
		s.file.Close()
		_ = os.Remove(s.file.Name()) // Windows cannot remove an open file
	}
}
