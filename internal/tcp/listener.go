package tcp

import "net"

// RawIOListener applies WithRawIO to the connections that it accepts.
type RawIOListener struct{ net.Listener }

// Accept implements net.Listener.
func (l RawIOListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return WithRawIO(c), err
}
