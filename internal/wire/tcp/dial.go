// Package tcp dials connections that fail within seconds when the peer's address goes dead.
// With the kernel's defaults, such a connection swallows requests for about 15 minutes. It also
// provides cheaper reads and writes for the servers' busiest connections.
package tcp

import (
	"context"
	"net"
	"syscall"
	"time"
)

const (
	probeAfter    = 3 * time.Second
	probeInterval = time.Second
	probes        = 3
	// deadAfter is how long the peer's kernel may stay silent before the connection fails. A paused
	// process does not trigger it, because its kernel still responds.
	deadAfter = probeAfter + probes*probeInterval
)

// Dial connects to addr. Keepalive probes cover an idle connection; on Linux, TCP_USER_TIMEOUT
// covers one with unacknowledged data.
func Dial(network, addr string, timeout time.Duration) (net.Conn, error) {
	d := dialer()
	d.Timeout = timeout
	return d.Dial(network, addr)
}

// DialContext is like Dial, but is bounded by ctx instead of a timeout.
func DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	return dialer().DialContext(ctx, network, addr)
}

func dialer() *net.Dialer {
	return &net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: probeAfter, Interval: probeInterval, Count: probes},
		Control: func(_, _ string, c syscall.RawConn) error {
			return c.Control(func(fd uintptr) { setUserTimeout(fd, deadAfter) })
		},
	}
}
