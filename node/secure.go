package node

import (
	"crypto/tls"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
)

func dialerOf(own *certs.Own) rpc.Dialer {
	if own == nil {
		return rpc.Dialer{}
	}
	return rpc.Dialer{TLS: own.ToNodesAndPools()}
}

func portTLS(own *certs.Own, protocols ...string) *tls.Config {
	if own == nil {
		return nil
	}
	return own.ForClients(protocols...)
}
