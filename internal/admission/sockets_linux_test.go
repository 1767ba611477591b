//go:build !race

package admission

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/connlimit"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

func TestListenerPacesReadsAndLosesNoInput(t *testing.T) {
	n, turns := laggingNode(2*lagMax), 0
	n.slowDown = func() { turns++ }
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer ln.Close()
	peer, err := net.Dial("tcp", ln.Addr().String())
	testenv.Must(t, err)
	defer peer.Close()
	c, err := tcp.RawIOListener{Listener: n.Listener(ln)}.Accept()
	testenv.Must(t, err)
	defer c.Close()
	// Only a Read that has blocked takes a turn, so each byte comes a little later.
	receive := func() error {
		for sent := range byte(100) {
			time.AfterFunc(ms, func() { peer.Write([]byte{sent}) })
			got := make([]byte, 2)
			size, err := c.Read(got)
			if err != nil {
				return err
			}
			if size != 1 || got[0] != sent {
				t.Fatalf("read %v, want %d", got[:size], sent)
			}
		}
		return nil
	}
	if err := receive(); err != nil || turns == 0 {
		t.Errorf("%d turns: %v", turns, err)
	}

	turns = 0
	tcp.PaceReads(tls.Server(c, nil), nil)
	if err := receive(); err != nil || turns > 0 {
		t.Errorf("%d turns of an exempt connection: %v", turns, err)
	}

	tcp.PaceReads(c, &socket{node: n})
	n.slowDown = func() { c.Close() } // This would never return if a waiting Read held up Close.
	if err := receive(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after a Close during the wait: %v", err)
	}
}

func TestEvictionBeforeTheFirstRequestCountsAsARefusal(t *testing.T) {
	for served, want := range map[bool]uint64{false: 2, true: 0} {
		n := NewNode(func() {})
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		testenv.Must(t, err)
		t.Cleanup(func() { ln.Close() })
		limited := connlimit.New(connlimit.Limits{All: 1, Strangers: 1}, zap.NewNop()).Listener(n.Listener(ln))
		for range 3 {
			peer, err := net.Dial("tcp", ln.Addr().String())
			testenv.Must(t, err)
			t.Cleanup(func() { peer.Close() })
			c, err := limited.Accept()
			testenv.Must(t, err)
			t.Cleanup(func() { c.Close() })
			if served {
				connlimit.GuestOf(c).ActiveFor("app")
			}
		}
		if got := n.Refusals()[Source{Class: Handshake}]; got != want {
			t.Errorf("served %v: %d refusals, want %d", served, got, want)
		}
	}
}
