//go:build amd64 || arm64

package prefetch

import "unsafe"

//go:noescape
func line(p unsafe.Pointer)

// lines loads every cache line from that of first to that of last.
//
//go:noescape
func lines(first, last *byte)
