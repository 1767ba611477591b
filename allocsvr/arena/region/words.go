package region

import (
	"sync/atomic"
	"unsafe"
)

// wordsOf views mapped memory as words. b must be 8-aligned, which mapped pages are.
func wordsOf(b []byte) []atomic.Uint64 {
	if len(b) == 0 {
		return nil
	}
	p := unsafe.Pointer(unsafe.SliceData(b))
	if uintptr(p)%8 != 0 {
		panic("arena: memory is not word-aligned")
	}
	return unsafe.Slice((*atomic.Uint64)(p), len(b)/8)
}

// StackHint returns an address on the caller's stack. It is a cheap value that differs between
// concurrent goroutines and needs no random numbers or runtime internals.
func StackHint() uint64 {
	var here byte
	return uint64(uintptr(unsafe.Pointer(&here)))
}
