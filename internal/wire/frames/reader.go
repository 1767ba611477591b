package frames

import (
	"fmt"
	"io"
)

const (
	// firstBufferBytes is the initial buffer size, which holds several typical requests.
	// keptBufferBytes is the largest buffer that a connection retains.
	firstBufferBytes = 8 << 10
	keptBufferBytes  = 64 << 10
	skipBytes        = firstBufferBytes
)

// RefusedError reports that a frame's body was rejected for its size. The body is skipped, and the
// connection stays usable.
type RefusedError struct {
	Head
	// Crowded is true if the body was rejected because the receiver was short of memory.
	Crowded bool
	// Unknown is true if the body was rejected because unauthenticated peers may send only small
	// bodies.
	Unknown bool
	Max     int
}

func (e *RefusedError) Error() string {
	if e.Crowded {
		return "too many large messages at once: try again"
	}
	return fmt.Sprintf("message of %d bytes: at most %d are accepted", e.Len, e.Max)
}

// Reader splits a byte stream into frames.
type Reader struct {
	Src io.Reader
	// Max is the maximum size of a body.
	Max int
	// BeforeRead, if not nil, is called before each read that may block. inFrame is true if a frame
	// has been partly read.
	BeforeRead func(inFrame bool) error
	// Known reports whether the peer is trusted to send frames larger than the initial buffer. If
	// Known is nil, every peer is trusted.
	Known func() bool
	// Reserve reserves memory for a body that is too large for the buffer, and Release frees the
	// reservation. If Reserve is nil, there is no memory limit.
	Reserve func(n int) bool
	Release func(n int)

	buf  []byte
	r, w int // buf[r:w] holds the unconsumed input
	skip int // bytes of a rejected body that remain to be discarded
	held int
}

// Next returns the next frame. The body is valid until the following call. The error is io.EOF
// between frames, io.ErrUnexpectedEOF within one, a *MalformedError, a read error, or a
// *RefusedError, after which Next may be called again.
func (r *Reader) Next() (Head, []byte, error) {
	r.Done()
	for r.skip > 0 {
		n := min(r.skip, r.w-r.r)
		r.r += n
		r.skip -= n
		if r.skip > 0 {
			if err := r.fill(min(r.skip, skipBytes), true); err != nil {
				return Head{}, nil, err
			}
		}
	}
	for r.w-r.r < HeadBytes {
		if err := r.fill(HeadBytes, r.w > r.r); err != nil {
			return Head{}, nil, err
		}
	}
	h, err := ParseHead(r.buf[r.r:])
	if err != nil {
		return h, nil, err
	}
	if uint64(h.Len) > uint64(r.Max) {
		return h, nil, r.refuse(&RefusedError{Head: h, Max: r.Max})
	}
	n := int(h.Len)
	if HeadBytes+n > firstBufferBytes && r.Known != nil && !r.Known() {
		return h, nil, r.refuse(&RefusedError{Head: h, Unknown: true, Max: firstBufferBytes - HeadBytes})
	}
	if HeadBytes+n > keptBufferBytes {
		return r.large(h)
	}
	for r.w-r.r < HeadBytes+n {
		if err := r.fill(HeadBytes+n, true); err != nil {
			return h, nil, err
		}
	}
	body := r.buf[r.r+HeadBytes:][:n:n]
	r.r += HeadBytes + n
	return h, body, nil
}

// Done releases the memory reserved for the last body. Next also calls it.
func (r *Reader) Done() {
	if r.held > 0 {
		r.Release(r.held)
		r.held = 0
	}
}

func (r *Reader) refuse(e *RefusedError) error {
	r.r += HeadBytes
	r.skip = int(e.Len)
	return e
}

func (r *Reader) large(h Head) (Head, []byte, error) {
	n := int(h.Len)
	if r.Reserve != nil {
		if !r.Reserve(n) {
			return h, nil, r.refuse(&RefusedError{Head: h, Crowded: true, Max: r.Max})
		}
		r.held = n
	}
	r.r += HeadBytes
	// Grow the allocation as data arrives, so that a peer cannot consume memory just by announcing
	// a large body.
	body := append(make([]byte, 0, min(n, 2*keptBufferBytes)), r.buf[r.r:min(r.w, r.r+n)]...)
	r.r += len(body)
	for len(body) < n {
		if len(body) == cap(body) {
			body = append(make([]byte, 0, min(n, 2*cap(body))), body...)
		}
		if err := r.before(true); err != nil {
			return h, nil, err
		}
		m, err := r.Src.Read(body[len(body):cap(body)])
		body = body[:len(body)+m]
		if err != nil && len(body) < n {
			return h, nil, unexpected(err)
		}
	}
	return h, body, nil
}

func (r *Reader) fill(want int, inFrame bool) error {
	if r.r == r.w {
		r.r, r.w = 0, 0
	}
	if r.r+want > len(r.buf) || r.w == len(r.buf) {
		rest := r.buf[r.r:r.w]
		if want > len(r.buf) {
			size := max(len(r.buf), firstBufferBytes)
			for size < want {
				size *= 2
			}
			r.buf = make([]byte, size)
		}
		r.r, r.w = 0, copy(r.buf, rest)
	}
	if err := r.before(inFrame); err != nil {
		return err
	}
	for range emptyReadsMax {
		n, err := r.Src.Read(r.buf[r.w:])
		r.w += n
		switch {
		case n > 0:
			return nil
		case err != nil && inFrame:
			return unexpected(err)
		case err != nil:
			return err
		}
	}
	return io.ErrNoProgress
}

const emptyReadsMax = 100

func (r *Reader) before(inFrame bool) error {
	if r.BeforeRead == nil {
		return nil
	}
	return r.BeforeRead(inFrame)
}

func unexpected(err error) error {
	if err == io.EOF { //nolint:errorlint // io.Reader's contract is the bare value
		return io.ErrUnexpectedEOF
	}
	return err
}
