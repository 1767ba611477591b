package status

import "github.com/seqsvr/seqsvr/proto/gen/seqpb"

// CheckCluster refuses a call that is meant for another cluster than the node's own.
// An empty ID matches any. The error is retryable, because the right node is elsewhere.
func CheckCluster(own, expected string) error {
	if own == expected || own == "" || expected == "" {
		return nil
	}
	return Refusef(seqpb.Code_CODE_UNAVAILABLE, "the node at this address belongs to the cluster with ID %s, not %.64s", own, expected)
}
