// Package prefetch loads memory into the processor's cache before it is needed.
//
// Unlike a read, a prefetch does not hold up the instructions after it, and cannot fault: the memory may
// be freed or unmapped concurrently. On processors other than amd64 and arm64, it does nothing.
package prefetch

import "unsafe"

// Line loads the cache line in which *p starts.
func Line[T any](p *T) { line(unsafe.Pointer(p)) }

// Bytes loads all of b.
func Bytes(b []byte) {
	if len(b) > 0 {
		lines(&b[0], &b[len(b)-1])
	}
}
