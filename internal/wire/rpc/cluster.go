package rpc

import (
	"context"
	"sync/atomic"

	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/metadata"

	"github.com/seqsvr/seqsvr/internal/status"
)

// clusterHeader carries a cluster ID: the expected one in a request, and the node's own in a reply.
const clusterHeader = "seqsvr-cluster-id"

// ClusterPin keeps a Dialer's calls within one cluster.
type ClusterPin interface {
	// ClusterID is the expected cluster; empty for any.
	ClusterID() string
}

// FirstCluster is a ClusterPin that stores the cluster ID from the first reply, so that later calls
// and redirects cannot reach a different cluster. The zero value is ready for use.
type FirstCluster struct{ id atomic.Pointer[string] }

// ClusterID is empty until a node has answered.
func (p *FirstCluster) ClusterID() string {
	if id := p.id.Load(); id != nil {
		return *id
	}
	return ""
}

// Learn stores the cluster ID, unless one is stored already.
func (p *FirstCluster) Learn(id string) {
	if id != "" {
		p.id.CompareAndSwap(nil, &id)
	}
}

func (l *link) unsetPin() *FirstCluster {
	if p, ok := l.cluster.(*FirstCluster); ok && p.ClusterID() == "" {
		return p
	}
	return nil
}

func (l *link) withCluster(ctx context.Context) context.Context {
	if l.cluster != nil {
		if id := l.cluster.ClusterID(); id != "" {
			return metadata.AppendToOutgoingContext(ctx, clusterHeader, id)
		}
	}
	return ctx
}

func clusterOf(md metadata.MD) string {
	if v := md.Get(clusterHeader); len(v) > 0 {
		return v[0]
	}
	return ""
}

// checkCluster rejects a call that is meant for another cluster. If an admin call carries no
// cluster ID, the reply header tells the caller this cluster's ID.
func (s *Server) checkCluster(ctx context.Context, service string, reply interface{ SetHeader(metadata.MD) error }) error {
	if s.identity == nil {
		return nil
	}
	md, _ := metadata.FromIncomingContext(ctx)
	own, expected := s.identity.ClusterID(), clusterOf(md)
	if expected == "" && own != "" && (service == "Admin" || service == "SetAdmin" || service == "Control") {
		return reply.SetHeader(metadata.Pairs(clusterHeader, own))
	}
	return status.CheckCluster(own, expected)
}
