package rpc

import (
	"net"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/wire/relay"
)

// OpenRelay authorizes a relay request and connects to its target.
type OpenRelay func(access.Caller, relay.Request) (net.Conn, error)

// relayedKey is the context key that marks a client connection relayed through another node.
type relayedKey struct{}

func (t *transport) serveRelay(c *guestConn, caller access.Caller, slow *time.Timer, activate func()) {
	target := relay.Accept(c, func(q relay.Request) (net.Conn, error) { return t.relay(caller, q) })
	if target == nil {
		activate()
		t.awaitClose(c)
		return
	}
	slow.Stop()
	activate()
	c.guest.Active()
	c.guest.AddDescriptor()
	c.watch = func([]byte) error {
		c.guest.Active()
		return nil
	}
	relay.Splice(c, target, t.stopped)
}
