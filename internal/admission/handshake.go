package admission

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

var errClientLeft = errors.New("the client left before its handshake")

// Paced returns a configuration whose handshakes get a bounded share of the CPU, or nil if c is nil.
// A connection waits after its ClientHello and before any cryptography, so a silent one holds no turn.
func (n *Node) Paced(c *tls.Config) *tls.Config {
	if c == nil {
		return nil
	}
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if err := n.awaitHandshake(hello); err != nil {
			return nil, err
		}
		if c.GetConfigForClient == nil {
			return c, nil
		}
		return c.GetConfigForClient(hello)
	}}
}

func (n *Node) awaitHandshake(hello *tls.ClientHelloInfo) error {
	work := Work{Flow: n.dialers.flowOf(time.Now(), hello), Timeout: handshakeWaitMax, Guessed: true}
	left := false
	err := n.handshakes.pace(hello.Context(), work, func() time.Duration {
		if left = tcp.PeerHasClosed(hello.Conn); left {
			return 0
		}
		// On a shared machine, an idle process pauses for a few time slices too. That is no shortage.
		lag := max(n.lag.read()-lagTolerated, 0)
		return min(handshakeRest+handshakeRestPerLag*lag, handshakeRestMax)
	})
	if left {
		return errClientLeft
	}
	return err
}

// dialers sorts new connections into flows. Nobody is authenticated before the handshake, but a storm
// comes from one kind of client, at one port, and mostly from hosts that dial again and again. Probes,
// scrapers, seqctl and other nodes differ in at least one of these, and so do not wait behind it.
type dialers struct {
	mu sync.Mutex
	// counts has the connections of each host and kind of client since the given time.
	counts map[[2]string]int
	since  time.Time
}

// A host is eager once it has dialed more than eagerDials times within eagerPeriod.
const (
	eagerDials  = 8
	eagerPeriod = 5 * time.Second
)

func (d *dialers) flowOf(now time.Time, hello *tls.ClientHelloInfo) Flow {
	host, _, _ := net.SplitHostPort(hello.Conn.RemoteAddr().String())
	kind := fmt.Sprint(hello.Conn.LocalAddr(), len(hello.SupportedProtos), len(hello.SupportedVersions),
		len(hello.SupportedCurves), len(hello.CipherSuites))
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.since) > eagerPeriod {
		d.counts, d.since = map[[2]string]int{}, now
	}
	dialer := [2]string{host, kind}
	d.counts[dialer]++
	if d.counts[dialer] > eagerDials {
		kind += " eager"
	}
	return Flow{Class: Handshake, Group: kind}
}
