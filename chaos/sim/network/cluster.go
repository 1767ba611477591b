package network

import (
	"context"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type identified interface{ ClusterID() string }

// checkCluster rejects a call if the client expects a different cluster ID, as a real server does.
func (c Conn) checkCluster(server any) error {
	node, ok := server.(identified)
	if !ok || c.cluster == nil {
		return nil
	}
	if node.ClusterID() == "" {
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "this node has not learned its cluster ID from the stores yet")
	}
	return status.CheckCluster(node.ClusterID(), (*c.cluster)())
}

// Probe checks that the AllocSvr at an address is reachable and belongs to the given cluster.
func (n *Network) Probe(ctx context.Context, from *Process, addr, clusterID string) error {
	_, err := Call(ctx, n.Dial(from, addr), "Probe", func(node identified, _ context.Context, q *seqpb.FoundingRequest) (*seqpb.FoundingRequest, error) {
		return q, status.CheckCluster(node.ClusterID(), clusterID)
	}, &seqpb.FoundingRequest{})
	return err
}
