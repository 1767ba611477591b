package region

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// Region is memory that outlives a process. File implements it with shared memory. Heap implements
// it for simulations, which run many simulated processes in one real process.
//
// At most one user holds a Region's lock. The operating system unlocks a File when its process
// dies. A simulation must do the same in this order: wait until the killed process's goroutines
// have ended and none of its cells is in use, call Close(false), and then let the next process call
// Lock.
type Region interface {
	// Name identifies the region in messages.
	Name() string
	// Lock takes the exclusive lock, or returns an *InUseError. It must succeed before any other
	// method is called.
	Lock() error
	// Size returns the number of bytes that are reserved and safe to access.
	Size() int64
	// Grow extends the region to size bytes and zeroes the new bytes. If they cannot be reserved,
	// it changes nothing and returns a *FullError.
	Grow(size int64) error
	// Words returns the memory at [off, off+n). Both values must be multiples of 8. The range must
	// not span memory added by separate calls to Grow.
	Words(off, n int64) []atomic.Uint64
	// Clear truncates the region to size 0. Previously returned slices must no longer be in use.
	Clear() error
	// SetAside empties the region and keeps the old content under the returned name, replacing any
	// earlier copy. The name is empty if the implementation keeps no copy.
	SetAside() (name string, err error)
	// Close unlocks the region. If remove is set, it first deletes the content, so that the next
	// user finds an empty region.
	Close(remove bool) error
}

// Heap is a Region on the Go heap. It represents a simulated machine's memory: keep the Heap across
// process crashes, and discard it to simulate a machine loss.
type Heap struct {
	name   string
	mu     sync.Mutex
	locked bool
	limit  int64
	size   int64
	chunks []heapChunk
}

type heapChunk struct {
	off   int64
	words []atomic.Uint64
}

// NewHeap returns an empty region that can grow to limit bytes, or without limit if limit is 0.
func NewHeap(name string, limit int64) *Heap { return &Heap{name: name, limit: limit} }

// Name implements Region.
func (h *Heap) Name() string { return h.name }

// Lock implements Region.
func (h *Heap) Lock() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.locked {
		return &InUseError{Path: h.name}
	}
	h.locked = true
	return nil
}

// Size implements Region.
func (h *Heap) Size() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.size
}

// Grow implements Region.
func (h *Heap) Grow(size int64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if size <= h.size {
		return nil
	}
	if h.limit > 0 && size > h.limit {
		return &FullError{Path: h.name, Need: size, Err: fmt.Errorf("simulated memory of %d bytes", h.limit)}
	}
	h.chunks = append(h.chunks, heapChunk{h.size, make([]atomic.Uint64, (size-h.size)/8)})
	h.size = size
	return nil
}

// Words implements Region.
func (h *Heap) Words(off, n int64) []atomic.Uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.chunks {
		if off >= c.off && off+n <= c.off+int64(len(c.words))*8 {
			return c.words[(off-c.off)/8 : (off-c.off+n)/8]
		}
	}
	panic(fmt.Sprintf("arena: bytes [%d, %d) of %s were not grown in one step", off, off+n, h.name))
}

// Clear implements Region.
func (h *Heap) Clear() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.size, h.chunks = 0, nil
	return nil
}

// SetAside implements Region. It clears the memory and keeps no copy.
func (h *Heap) SetAside() (string, error) { return "", h.Clear() }

// Close implements Region.
func (h *Heap) Close(remove bool) error {
	if remove {
		_ = h.Clear()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.locked = false
	return nil
}

// Clone copies the memory, so that tests can simulate a machine snapshot.
func (h *Heap) Clone() *Heap {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &Heap{name: h.name, limit: h.limit, size: h.size}
	for _, from := range h.chunks {
		to := heapChunk{from.off, make([]atomic.Uint64, len(from.words))}
		for i := range from.words {
			to.words[i].Store(from.words[i].Load())
		}
		c.chunks = append(c.chunks, to)
	}
	return c
}

// Cut sets the region's size, so that tests can simulate a truncated file.
func (h *Heap) Cut(size int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.size = size
}
