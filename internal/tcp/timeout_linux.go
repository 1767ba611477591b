package tcp

import (
	"syscall"
	"time"
)

// tcpUserTimeout is missing from package syscall, and the SDK does not depend on x/sys.
const tcpUserTimeout = 0x12

// setUserTimeout ignores a failure: some sandboxes lack the option, and connections work without it.
func setUserTimeout(fd uintptr, d time.Duration) {
	_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(d.Milliseconds()))
}
