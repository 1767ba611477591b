package tcp

import "net"

// Pacer delays the reads of a connection. Its methods are not called concurrently.
type Pacer interface {
	// MustWait is called when input arrives for a blocked Read. It must not block.
	MustWait() bool
	// Wait then returns when the input may be read.
	Wait()
}

// PaceReads sets a connection's Pacer, or removes it if p is nil. No Read may be in progress. It looks
// through wrappers that have a NetConn method, and has an effect only where WithRawIO has one.
func PaceReads(c net.Conn, p Pacer) {
	switch c := c.(type) {
	case interface{ NetConn() net.Conn }:
		PaceReads(c.NetConn(), p)
	case interface{ setPacer(Pacer) }:
		c.setPacer(p)
	}
}
