//go:build !linux || race

package tcp

import "net"

// WithRawIO returns c unchanged outside Linux and under the race detector. The race detector cannot
// see raw system calls, and would report false races between a connection's two ends.
func WithRawIO(c net.Conn) net.Conn { return c }
