//go:build !linux || race

package tcp

import "net"

// WithRawIO returns c unchanged. The race detector must see system calls, because they synchronize
// the two ends of a connection.
func WithRawIO(c net.Conn) net.Conn { return c }
