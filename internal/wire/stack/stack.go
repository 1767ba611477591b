// Package stack prepares a new goroutine for serving calls.
package stack

// callBytes is enough stack for a call to pass through its protocol and the request pipeline.
// Reading the clock alone takes 5 KiB.
const callBytes = 12 << 10

// Grow gives the goroutine its whole stack at once, while that is cheap to copy. Go would otherwise double it
// several times in the middle of a call, and would each time adjust every frame on it.
func Grow() { occupy(0) }

// The index keeps the compiler from removing the frame.
//
//go:noinline
func occupy(index int) byte {
	var frame [callBytes]byte
	return frame[index]
}
