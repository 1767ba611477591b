//go:build !unix

package frames

import "net"

// nonblockingWriter writes nothing on platforms without non-blocking writes, so a goroutine does
// all the writing.
type nonblockingWriter struct{}

func (nonblockingWriter) init(net.Conn) {}

func (nonblockingWriter) write(b []byte) (rest []byte, err error) { return b, nil }
