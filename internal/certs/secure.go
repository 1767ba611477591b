package certs

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
)

// Secure performs the client TLS handshake on a new connection to addr. If the handshake fails or
// ctx ends, it closes the connection. Unless c.ServerName is set, the server's certificate must
// match the host in addr.
func Secure(ctx context.Context, conn net.Conn, c *tls.Config, addr string, protocols ...string) (net.Conn, error) {
	c = c.Clone()
	if c.ServerName == "" {
		c.ServerName, _, _ = net.SplitHostPort(addr)
	}
	c.NextProtos = protocols
	c.DynamicRecordSizingDisabled = true // small TLS records would need more system calls
	t := tls.Client(conn, c)
	if err := t.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, fmt.Errorf("tls with %s: %w", addr, nameExpiredCA(err))
	}
	return t, nil
}
