package node

import (
	"crypto/tls"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/rpc"
)

// dialerOf returns a dialer for other nodes, which presents this node's certificate if it has one.
func dialerOf(own *certs.Own) rpc.Dialer {
	if own == nil {
		return rpc.Dialer{}
	}
	return rpc.Dialer{TLS: own.ToNodes()}
}

// portTLS returns the TLS configuration of a client-facing port, or nil if the node has no
// certificates.
func portTLS(own *certs.Own, protocols ...string) *tls.Config {
	if own == nil {
		return nil
	}
	return own.ForClients(protocols...)
}
