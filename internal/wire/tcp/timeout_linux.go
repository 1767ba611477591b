package tcp

import (
	"syscall"
	"time"
)

// Package syscall lacks this constant. Defining it here avoids a dependency on x/sys.
const tcpUserTimeout = 0x12

// setUserTimeout ignores a failure: some sandboxes lack the option, and connections work without it.
func setUserTimeout(fd uintptr, d time.Duration) {
	_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(d.Milliseconds()))
}
