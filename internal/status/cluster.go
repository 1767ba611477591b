package status

import "github.com/seqsvr/seqsvr/proto/gen/seqpb"

// CheckCluster returns an error if the caller expects a cluster ID other than this node's. An empty
// ID matches any cluster. The error is retryable, because another address may reach the right
// cluster.
func CheckCluster(own, expected string) error {
	if own == expected || own == "" || expected == "" {
		return nil
	}
	return Refusef(seqpb.Code_CODE_UNAVAILABLE, "the node at this address belongs to the cluster with ID %s, not %.64s", own, expected)
}
