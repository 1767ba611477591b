// Package tcp dials connections that fail within seconds when the peer's address goes dead.
// With the kernel's defaults, such a connection swallows requests for about 15 minutes.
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
	// deadAfter is how long the peer's kernel may stay silent. It still answers for a paused process.
	deadAfter = probeAfter + probes*probeInterval
)

// Dial connects to addr. Keepalive probes cover an idle connection; on Linux, TCP_USER_TIMEOUT
// covers one with unacknowledged data.
func Dial(network, addr string, timeout time.Duration) (net.Conn, error) {
	d := dialer()
	d.Timeout = timeout
	return d.Dial(network, addr)
}

// DialContext is Dial until ctx ends.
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
