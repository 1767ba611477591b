package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// prober checks, on behalf of the leader, that a node is reachable at its advertised address.
type prober struct{ rpc.Dialer }

// probe always opens a new connection, because existing connections may keep working after a
// firewall or DNS change.
func (p prober) probe(ctx context.Context, node, addr string) error {
	raw, err := tcp.DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	conn := raw
	if p.TLS != nil {
		if conn, err = certs.Secure(ctx, raw, p.TLS, addr); err != nil {
			return err
		}
		// Clients verify the host name in the certificate, so the probe must too. The TLS
		// configuration for connections between nodes skips that check.
		host, _, _ := net.SplitHostPort(addr)
		if conn.(*tls.Conn).ConnectionState().PeerCertificates[0].VerifyHostname(host) != nil {
			return fmt.Errorf("its certificate does not name %s", host)
		}
	}
	who, err := frames.Identify(conn)
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("no answer: %w", ctx.Err())
	case err != nil:
		return err
	case who.Node != "" && who.Node != node:
		return fmt.Errorf("node %.64q answers there", who.Node)
	}
	return status.CheckCluster(who.ClusterID, p.Cluster.ClusterID())
}
