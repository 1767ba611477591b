package config

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

// Linux never gives port 0, or an outgoing connection, a port that a plain bind finds in use.
func TestPortsChosenForPortZeroStayReservedUntilTheNodeListens(t *testing.T) {
	plain := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		controlErr := raw.Control(func(fd uintptr) {
			err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 0)
		})
		return errors.Join(controlErr, err)
	}}
	c, err := Load("--data", t.TempDir(), "--listen", "127.0.0.1:0", "--redis", "0", "--http", "0")
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range c.listeners() {
		ln, err := plain.Listen(t.Context(), "tcp", *l.listen)
		if err == nil {
			ln.Close()
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("%s: a plain bind to %s returned %v, want EADDRINUSE", l.flag, *l.listen, err)
		}
		if ln, err = net.Listen("tcp", *l.listen); err != nil {
			t.Fatalf("%s: the node cannot listen: %v", l.flag, err)
		}
		ln.Close()
	}
}
