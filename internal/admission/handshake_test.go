package admission

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errAdmitted = errors.New("the handshake would begin")

func pacedUpToCryptography(n *Node) *tls.Config {
	return n.Paced(&tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return nil, errAdmitted
	}})
}

func dialConfig(protocols ...string) *tls.Config {
	return &tls.Config{ServerName: "node", NextProtos: protocols, CurvePreferences: []tls.CurveID{tls.X25519}}
}

func TestStormOfHandshakesIsPacedAndLetsOtherClientsIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := NewNode(func() {})
		n.handshakes = newFixedGate(1, nil)
		var wg sync.WaitGroup
		defer wg.Wait()
		var admitted atomic.Int32
		dial := func(protocols ...string) {
			client, server := net.Pipe()
			defer server.Close()
			wg.Go(func() { tls.Client(client, dialConfig(protocols...)).Handshake() })
			if errors.Is(tls.Server(server, pacedUpToCryptography(n)).Handshake(), errAdmitted) {
				admitted.Add(1)
			}
		}
		for range 200 {
			wg.Go(func() { dial() })
		}
		time.Sleep(50*handshakeRest - time.Microsecond)
		if got := admitted.Load(); got != 50 {
			t.Errorf("%d handshakes in the time of 50", got)
		}
		began := time.Now()
		dial("h2")
		if took := time.Since(began); took > 2*handshakeRest {
			t.Errorf("another kind of client waited for %v", took)
		}
	})
}

// leavingConn closes instead of waiting for the server's answer.
type leavingConn struct{ net.Conn }

func (c leavingConn) Read([]byte) (int, error) { return 0, errors.Join(c.Close(), io.EOF) }

func TestClientThatHasLeftCostsNoHandshake(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	tls.Client(leavingConn{client}, dialConfig()).Handshake()
	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	paced := pacedUpToCryptography(NewNode(func() {}))
	err = tls.Server(server, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		io.Copy(io.Discard, server) // Wait until the close has arrived.
		return paced.GetConfigForClient(hello)
	}}).Handshake()
	if !errors.Is(err, errClientLeft) {
		t.Errorf("got %v", err)
	}
}

func TestShortPausesDoNotSlowHandshakes(t *testing.T) {
	for lag, want := range map[time.Duration]time.Duration{lagTolerated: handshakeRest, lagMax: handshakeRestMax} {
		synctest.Test(t, func(t *testing.T) {
			n, began := laggingNode(lag), time.Now()
			n.handshakes = newFixedGate(1, nil)
			for range 2 {
				client, server := net.Pipe()
				go tls.Client(client, dialConfig()).Handshake()
				tls.Server(server, pacedUpToCryptography(n)).Handshake()
				server.Close()
			}
			if took := time.Since(began); took != want {
				t.Errorf("with a scheduling delay of %v, the second handshake waited for %v, want %v", lag, took, want)
			}
		})
	}
}
