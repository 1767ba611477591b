package bucket

import (
	"context"
	"net"
	"net/http"
	"time"
)

// stallTimeout ends a transfer that makes no progress. One that is merely slow has no limit.
const stallTimeout = 20 * time.Second

// failWhenStalled makes a connection fail once nothing has moved in either direction for the given time.
func failWhenStalled(t *http.Transport, limit time.Duration) {
	dial := t.DialContext
	t.IdleConnTimeout = limit / 2
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return watchedConn{conn, limit}, nil
	}
}

// watchedConn extends both deadlines with every call, because the read of a reply waits during the
// whole upload.
type watchedConn struct {
	net.Conn
	limit time.Duration
}

func (c watchedConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.limit)) // If this fails, so does the read.
	return c.Conn.Read(b)
}

func (c watchedConn) Write(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.limit))
	return c.Conn.Write(b)
}
