//go:build !unix

package tcp

import "net"

// PeerHasClosed always returns false on this system, on which no server runs.
func PeerHasClosed(net.Conn) bool { return false }
