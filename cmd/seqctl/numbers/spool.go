package numbers

import (
	"bufio"
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// spoolChunk is how many counters a spool sorts at a time. It keeps two chunks in memory.
const spoolChunk = 1 << 18

// spoolBufferBytes is the size of a read or write. A merge needs one buffer per chunk.
const spoolBufferBytes = 32 << 10

type spooled struct {
	// Space and Position place the counter in the order in which the stores keep keys.
	Space    terms.SpaceID
	Position terms.Position
	Key      string
	Number   int64
	// Line and Identity are those of the counterfile.Row.
	Line     int
	Identity uint64
}

func (c *spooled) compare(other *spooled) int {
	if c.Space != other.Space {
		return cmp.Compare(c.Space, other.Space)
	}
	if c.Position != other.Position {
		return cmp.Compare(c.Position, other.Position)
	}
	return cmp.Or(cmp.Compare(c.Key, other.Key), cmp.Compare(c.Line, other.Line))
}

func (c *spooled) sameCounter(other *spooled) bool {
	return c.Space == other.Space && c.Key == other.Key
}

// spool holds validated counters until all input is read, and returns them in key order. The stores
// then write each part of their file once, instead of the whole file for every flush. The spool
// overflows into a temporary file, as sorted chunks.
type spool struct {
	count uint64
	tail  []spooled

	// One chunk is sorted and written while the next is read. That goroutine owns the fields below
	// until it ends.
	writing sync.WaitGroup
	full    []spooled
	file    *os.File
	// ends holds the offset in the file at which each chunk ends.
	ends []int64
	err  error
}

func (s *spool) add(c spooled) error {
	s.count++
	s.tail = append(s.tail, c)
	if len(s.tail) < spoolChunk {
		return nil
	}
	if err := s.awaitWrite(); err != nil {
		return err
	}
	s.full, s.tail = s.tail, s.full[:0]
	s.writing.Go(func() { s.err = s.writeChunk(s.full) })
	return nil
}

func (s *spool) awaitWrite() error {
	s.writing.Wait()
	if s.err != nil {
		return fmt.Errorf("cannot buffer the counters: %w: set TMPDIR to a writable directory with free space", s.err)
	}
	return nil
}

func sortChunk(chunk []spooled) {
	slices.SortFunc(chunk, func(a, b spooled) int { return a.compare(&b) })
}

func (s *spool) writeChunk(chunk []spooled) (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "seqctl-import-"); err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // unlink now, so that a killed process leaves no file
	}
	sortChunk(chunk)
	w := bufio.NewWriterSize(s.file, spoolBufferBytes)
	for i := range chunk {
		_, _ = w.Write(appendSpooled(w.AvailableBuffer(), &chunk[i])) // Flush reports any error
	}
	if err := w.Flush(); err != nil {
		return err
	}
	end, err := s.file.Seek(0, io.SeekCurrent)
	s.ends = append(s.ends, end)
	return err
}

// A counter is stored as its space (2 bytes), position (8), number (8), line (8), identity (8), the
// key's length (4) and the key.
const spooledHeadBytes = 38

func appendSpooled(b []byte, c *spooled) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(le.AppendUint16(b, uint16(c.Space)), uint64(c.Position))
	b = le.AppendUint64(le.AppendUint64(b, uint64(c.Number)), uint64(c.Line))
	b = le.AppendUint32(le.AppendUint64(b, c.Identity), uint32(len(c.Key)))
	return append(b, c.Key...)
}

// chunkReader reads a sorted chunk from the file or, if file is nil, from memory.
type chunkReader struct {
	at     spooled
	file   *bufio.Reader
	memory []spooled
	buffer []byte
}

// next moves to the next counter. It returns io.EOF after the last.
func (r *chunkReader) next() error {
	if r.file == nil {
		if len(r.memory) == 0 {
			return io.EOF
		}
		r.at, r.memory = r.memory[0], r.memory[1:]
		return nil
	}
	if err := r.read(spooledHeadBytes); err != nil {
		return err
	}
	le, head := binary.LittleEndian, r.buffer
	r.at = spooled{Space: terms.SpaceID(le.Uint16(head)), Position: terms.Position(le.Uint64(head[2:])), Number: int64(le.Uint64(head[10:]))}
	r.at.Line, r.at.Identity = int(le.Uint64(head[18:])), le.Uint64(head[26:])
	if err := r.read(int(le.Uint32(head[34:]))); err != nil {
		return errors.New("the temporary file cannot be read: " + err.Error()) // not io.EOF, which ends the chunk
	}
	r.at.Key = string(r.buffer)
	return nil
}

func (r *chunkReader) read(n int) error {
	r.buffer = slices.Grow(r.buffer[:0], n)[:n]
	_, err := io.ReadFull(r.file, r.buffer)
	return err
}

// readerHeap is a heap.Interface with the reader of the lowest key first.
type readerHeap []*chunkReader

func (h *readerHeap) Len() int           { return len(*h) }
func (h *readerHeap) Less(i, j int) bool { return (*h)[i].at.compare(&(*h)[j].at) < 0 }
func (h *readerHeap) Swap(i, j int)      { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *readerHeap) Push(any)           { panic("readers are only removed") }
func (h *readerHeap) Pop() any           { *h = (*h)[:len(*h)-1]; return nil }

// each visits the rows in key order, and those of one key in line order.
func (s *spool) each(visit func(spooled) error) error {
	if err := s.awaitWrite(); err != nil {
		return err
	}
	var readers readerHeap
	if len(s.tail) > 0 {
		sortChunk(s.tail)
		readers = append(readers, &chunkReader{memory: s.tail})
	}
	start := int64(0)
	for _, end := range s.ends {
		readers = append(readers, &chunkReader{file: bufio.NewReaderSize(io.NewSectionReader(s.file, start, end-start), spoolBufferBytes)})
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

func (s *spool) close() {
	s.writing.Wait()
	if s.file != nil {
		s.file.Close()
		_ = os.Remove(s.file.Name()) // Windows cannot remove an open file
	}
}
