package tcp

import "net"

// Pacer delays the reads of a connection.
type Pacer interface {
	// MustWait is called when input arrives for a blocked Read. It must not block.
	MustWait() bool
	// Wait then returns when the input may be read.
	Wait()
	// SetUser says whose requests the connection carries. Any goroutine may call it.
	SetUser(name string)
	// Refused says that the connection was evicted before its first request. Any goroutine may call it.
	Refused()
}

// PaceReads sets a connection's Pacer, or removes it if p is nil. No Read may be in progress. It looks
// through wrappers that have a NetConn method, and has an effect only where WithRawIO has one.
func PaceReads(c net.Conn, p Pacer) { *findPacer(c) = p }

// PacerOf returns a connection's Pacer, or nil.
func PacerOf(c net.Conn) Pacer { return *findPacer(c) }

func findPacer(c net.Conn) *Pacer {
	if raw, ok := Layer[interface{ pacer() *Pacer }](c); ok {
		return raw.pacer()
	}
	return new(Pacer)
}
