//go:build !unix

package frames

import "net"

// nonblockingWriter writes nothing on platforms without non-blocking writes, so a goroutine does
// all the writing.
type writeNow struct{}

func (writeNow) init(net.Conn) {}

func (writeNow) write(b []byte) (rest []byte, err error) { return b, nil }
