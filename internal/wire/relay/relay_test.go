package relay

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
)

func TestTunnelSurvivesIdlePeriodAndDeliversDataDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, in := net.Pipe()
		out, far := net.Pipe()
		stopping := make(chan struct{})
		go Splice(in, out, stopping)
		want := bytes.Repeat([]byte("0123456789"), maxChunk)
		c := newConn(near, "")
		warned := make(chan struct{})
		c.OnStopping(func() { close(warned) })
		go func() {
			time.Sleep(10 * maxSilence)
			close(stopping)
			<-warned
			_, _ = far.Write(want)
		}()
		if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, want) {
			t.Errorf("read %d of %d bytes: %v", len(got), len(want), err)
		}
	})
}

func TestTunnelReadFailsWhenRelayNodeStopsResponding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, _ := net.Pipe()
		if _, err := newConn(near, "").Read(make([]byte, 1)); err == nil {
			t.Error("read from a silent relay")
		}
	})
}

func TestMalformedRequestsAreRefused(t *testing.T) {
	for request, want := range map[string]string{"\xff\xf0": "exceeds the limit", "\x00\x01x": "invalid character"} {
		near, in := net.Pipe()
		go Accept(in, nil)
		_, _ = io.WriteString(near, request)
		var r reply
		if err := readMessage(near, &r); err != nil || !strings.Contains(r.Error, want) {
			t.Errorf("%q: %+v, %v", request, r, err)
		}
	}
}

func TestDialPrefersDirectConnections(t *testing.T) {
	listen := func() net.Listener {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { ln.Close() })
		return ln
	}
	server, reachable := listen(), listen()
	go func() {
		for c, err := server.Accept(); err == nil; c, err = server.Accept() {
			_, _ = io.CopyN(io.Discard, c, int64(len(Preface)))
			Accept(c, func(Request) (net.Conn, error) { return c, nil })
			c.Close()
		}
	}()
	const unreachable = "127.0.0.1:0"
	notes := 0
	d := &Dialer{Servers: []string{unreachable + "0", server.Addr().String()}, OnFirstUse: func(_, _ string) { notes++ }}
	for _, addr := range []string{unreachable, reachable.Addr().String(), unreachable} {
		c, err := d.Dial(addr, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		if _, relayed := c.(*Conn); relayed != (addr == unreachable) {
			t.Errorf("%s: relayed is %v", addr, relayed)
		}
	}
	if notes != 1 {
		t.Errorf("%d notes", notes)
	}
}

func TestDialStaysInsideALoopbackTunnelWithoutTLS(t *testing.T) {
	server := servers.ListenProxy(t, "127.0.0.1")
	server.Serve(func(c net.Conn) {
		defer c.Close()
		_, _ = io.CopyN(io.Discard, c, int64(len(Preface)))
		Accept(c, func(Request) (net.Conn, error) { return c, nil })
	})
	tunnel, silent := servers.StartProxy(t, server.Addr()), servers.ListenProxy(t, "127.0.0.1")
	silent.Serve(func(c net.Conn) { c.Close() })
	// This address reaches the test's own listener, but does not look like loopback.
	_, port, _ := net.SplitHostPort(silent.Addr())
	node := net.JoinHostPort("0.0.0.0", port)
	_, port, _ = net.SplitHostPort(tunnel.Addr())
	token, secure := func() string { return "secret" }, func(c net.Conn, _ string) (net.Conn, error) { return c, nil }
	for name, c := range map[string]struct {
		dialer *Dialer
		direct bool
	}{
		"a tunnel":                      {&Dialer{Servers: []string{tunnel.Addr()}}, false},
		"a tunnel with a name":          {&Dialer{Servers: []string{"localhost:" + port}}, false},
		"no answer, and a token":        {&Dialer{Servers: []string{servers.StartProxy(t, silent.Addr()).Addr()}, Token: token}, false},
		"no answer, as before relaying": {&Dialer{Servers: []string{servers.StartProxy(t, silent.Addr()).Addr()}}, true},
		"a node on this machine":        {&Dialer{Servers: []string{server.Addr()}, Token: token}, true},
		"TLS":                           {&Dialer{Servers: []string{tunnel.Addr()}, Secure: secure}, true},
		"relaying is turned off":        {&Dialer{Servers: []string{tunnel.Addr()}, Mode: Never}, true},
	} {
		conn, err := c.dialer.Dial(node, time.Minute)
		if err == nil {
			conn.Close()
		}
		if _, relayed := conn.(*Conn); c.direct != (err == nil && !relayed) {
			t.Errorf("%s: got a %T and %v", name, conn, err)
		}
	}
}
