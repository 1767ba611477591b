package network

import (
	"context"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// The identified interface is implemented by AllocSvrs, whose calls are checked against the
// expected cluster ID. Stores need no such check, because their route replies include the ID.
type identified interface{ ClusterID() string }

// checkCluster simulates the frame server's check of the cluster ID that a connection expects.
func (c conn) checkCluster(server any) error {
	node, ok := server.(identified)
	if !ok || c.cluster == nil {
		return nil
	}
	if node.ClusterID() == "" {
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "this node has not learned its cluster ID from the stores yet")
	}
	return status.CheckCluster(node.ClusterID(), (*c.cluster)())
}

// Probe is a leader's check that an AllocSvr of its cluster answers at an address.
func (n *Network) Probe(ctx context.Context, from *Process, addr, clusterID string) error {
	_, err := unary(ctx, n.Dial(from, addr), "Probe", func(node identified, _ context.Context, q *seqpb.FoundingRequest) (*seqpb.FoundingRequest, error) {
		return q, status.CheckCluster(node.ClusterID(), clusterID)
	}, &seqpb.FoundingRequest{})
	return err
}
