// Package prefetch loads memory into the processor's cache before it is needed.
//
// Go has no prefetch instruction, so these functions read the memory. Nothing depends on the values,
// which lets the processor wait for the reads of a short loop together.
package prefetch

const cacheLineBytes = 64

// Bytes loads all of b. The result is meaningless, and keeps the compiler from removing the reads.
//
//go:noinline
func Bytes(b []byte) (sum byte) {
	for at := len(b) - 1; at >= 0; at -= cacheLineBytes {
		sum += b[at]
	}
	return sum
}

// Word loads one word, and returns it for the same reason.
//
//go:noinline
func Word[T uint32 | uint64](w *T) T { return *w }
