package client

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/wire/relay"
)

// RelayMode controls whether the client connects to each node directly, or relays its connections
// through the addresses given to Dial.
type RelayMode int

const (
	// RelayAuto, the default, connects directly if possible and relays otherwise, for example
	// behind a load balancer or port mapping. The client logs the first use of a relay. It also relays
	// if it has no TLS and all addresses given to Dial are forwarded ports on loopback, so that it does not
	// bypass an SSH tunnel.
	RelayAuto = RelayMode(relay.Auto)
	// RelayNever only connects directly.
	RelayNever = RelayMode(relay.Never)
	// RelayAlways never connects directly. Use it if the nodes' advertised addresses lead to
	// unrelated hosts in the client's network.
	RelayAlways = RelayMode(relay.Always)
)

// WithRelay sets the RelayMode.
func WithRelay(mode RelayMode) Option { return func(o *options) { o.relay = mode } }

func (o *options) relayDialer(servers []string) *relay.Dialer {
	return &relay.Dialer{
		Mode: relay.Mode(o.relay), Servers: slices.Clone(servers), Secure: o.frames.secure, Token: o.frames.token,
		OnFirstUse: func(addr, via string) {
			o.logger.Warn("an advertised address is unreachable, or lies outside the tunnel; relaying through the dialled address", "node", addr, "via", via)
		},
	}
}
