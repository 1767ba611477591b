package client

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/relay"
)

// RelayMode controls when the client reaches nodes through the addresses given to Dial instead of
// at their advertised addresses.
type RelayMode int

const (
	// RelayAuto connects directly where it can, and relays otherwise, as behind a load
	// balancer or port mapping. The client logs the first use of a relay. It is the default.
	RelayAuto = RelayMode(relay.Auto)
	// RelayNever only connects directly.
	RelayNever = RelayMode(relay.Never)
	// RelayAlways is for networks in which the advertised addresses lead to other hosts.
	RelayAlways = RelayMode(relay.Always)
)

// WithRelay sets the RelayMode. It has no effect on a custom Transport.
func WithRelay(mode RelayMode) Option { return func(o *options) { o.relay = mode } }

func (o *options) relayDialer(servers []string) *relay.Dialer {
	return &relay.Dialer{
		Mode: relay.Mode(o.relay), Servers: slices.Clone(servers), Secure: o.frames.secure, Token: o.frames.token,
		OnFirstUse: func(addr, via string) {
			o.logger.Warn("an advertised address is unreachable; relaying through the dialled address", "node", addr, "via", via)
		},
	}
}
