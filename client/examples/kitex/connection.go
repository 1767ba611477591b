package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/cloudwego/kitex/client"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/codes"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/grpc"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/metadata"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/status"
	"github.com/cloudwego/kitex/transport"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb/ids"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/seq"
)

const (
	// attemptTimeout ends an attempt at a machine that has lost its power, and so closes no connection.
	attemptTimeout = 2 * time.Second
	retryPause     = 100 * time.Millisecond
)

// settings describes a cluster. Only Servers is required.
type settings struct {
	Servers                  []string
	CAFile, Token, ClusterID string
}

// connection has clients for each address. Any node serves any key. Share one connection in a process.
type connection struct {
	nodes   []node
	headers []string
	// current selects the node for the next attempt. It advances when that node fails.
	current atomic.Uint32
}

type node struct {
	seq seq.Client
	ids ids.Client
}

func connect(s settings) (*connection, error) {
	c := &connection{}
	if s.Token != "" {
		c.headers = append(c.headers, "authorization", "Bearer "+s.Token)
	}
	if s.ClusterID != "" { // Another cluster at one of the addresses then refuses the calls.
		c.headers = append(c.headers, "seqsvr-cluster-id", s.ClusterID)
	}
	for _, addr := range s.Servers {
		options, err := clientOptions(addr, s.CAFile)
		if err != nil {
			return nil, err
		}
		var n node
		if n.seq, err = seq.NewClient("seqsvr", options...); err != nil {
			return nil, err
		}
		if n.ids, err = ids.NewClient("seqsvr", options...); err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, n)
	}
	return c, nil
}

func clientOptions(addr, caFile string) ([]client.Option, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	options := []client.Option{
		client.WithHostPorts(addr), client.WithTransportProtocol(transport.GRPC),
		client.WithConnectTimeout(attemptTimeout), client.WithRPCTimeout(attemptTimeout),
		// Without pings, Kitex keeps a silent connection until the kernel gives it up, after about 15 minutes.
		client.WithGRPCKeepaliveParams(grpc.ClientKeepalive{Time: 10 * time.Second, Timeout: attemptTimeout, PermitWithoutStream: true}),
	}
	if caFile == "" {
		return options, nil
	}
	pem, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s has no certificate", caFile)
	}
	// Kitex does not take the server's name from the address, so each address needs its own clients.
	return append(options, client.WithGRPCTLSConfig(&tls.Config{RootCAs: roots, ServerName: host})), nil
}

// retry repeats a call on one node after another, until it succeeds, is refused for good, or ctx ends.
// Kitex's own retry policies stop after a few attempts, which is too early for a machine loss.
//
// An allocation must have request IDs. Otherwise a retry can take a second number.
func retry[Reply any](ctx context.Context, c *connection, call func(context.Context, node) (*Reply, error)) (*Reply, error) {
	// The context may have the credentials of the application's own caller, which are not for seqsvr.
	ctx = metadata.NewOutgoingContext(ctx, metadata.Pairs(c.headers...))
	for {
		current := c.current.Load()
		reply, err := call(ctx, c.nodes[int(current)%len(c.nodes)])
		if err == nil || isPermanent(err) {
			return reply, err
		}
		c.current.CompareAndSwap(current, current+1)
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), err)
		}
	}
}

func isPermanent(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.OutOfRange, codes.Unauthenticated, codes.PermissionDenied:
		return true
	}
	return false
}
