package rpc

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A caller that knows only the client port must be redirected to the admin port.
func TestAdminPortIsDiscoveredThroughClientPort(t *testing.T) {
	testenv.Slow(t)
	ca := certstest.New(t, "prod")
	for name, o := range map[string]struct {
		server Options
		dialer Dialer
	}{
		"plain": {}, "tls": {Options{TLS: ca.Own("a1").ForClients(ALPN)}, Dialer{TLS: ca.Own("a2").ToNodes()}},
	} {
		t.Run(name, func(t *testing.T) {
			inner := start(t, o.server)
			_, port, _ := net.SplitHostPort(inner.addr)
			for _, at := range []string{inner.addr, ":" + port} {
				o.server.Admin = at
				outer, err := Listen("127.0.0.1:0", Services{Seq: newFakeSeq()}, o.server)
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = outer.Stop(context.Background()) }()
				for _, addr := range []string{outer.Addr().String(), inner.addr} {
					c, err := o.dialer.Admin(addr)
					if err != nil {
						t.Fatal(err)
					}
					defer c.Close()
					if r, err := c.SetMove(t.Context(), &seqpb.SetMoveRequest{From: "s1"}); err != nil || r.Move.From != "s1" {
						t.Errorf("by %s: %v %v", at, r, err)
					}
				}
			}
		})
	}
}

func TestErrorNamesUnreachableAdminPort(t *testing.T) {
	gone := testenv.FreeAddr(t)
	f := start(t, Options{Admin: gone})
	c, err := Dialer{}.Admin(f.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if _, err := c.SetMove(ctx, &seqpb.SetMoveRequest{}); !NotSent(err) || !strings.Contains(err.Error(), "admin port of "+f.addr+" is "+gone) {
		t.Errorf("%v", err)
	}
}

func TestAdminAddressReplyOfAnyLengthIsRead(t *testing.T) {
	for n := range 256 {
		asks, answers := net.Pipe()
		go func() {
			_, _ = io.ReadFull(answers, make([]byte, len(whereIsAdmin)))
			_, _ = answers.Write(append([]byte{byte(n)}, strings.Repeat("x", n)...))
		}()
		if at, err := askAdmin(asks, "h:1", time.Second); err != nil || len(at) != n {
			t.Errorf("an answer of %d bytes: %q, %v", n, at, err)
		}
		asks.Close()
		answers.Close()
	}
}
