package client

import (
	"errors"
	"fmt"
	"time"
)

// WithClusterID restricts the client to the cluster with this ID, as shown by seqctl status. Without this option, or
// with an empty ID, the client takes the first cluster that answers. Either way, it never uses another.
func WithClusterID(id string) Option { return func(o *options) { o.clusterID = id } }

// ErrWrongCluster is wrapped in the error of every call and watch while most of the addresses given to Dial lead to
// another cluster. That cluster would issue the client's numbers again.
var ErrWrongCluster = errors.New("wrong cluster")

const wrongClusterRemedy = "correct the addresses; if the cluster was rebuilt, restart this program with the new cluster ID"

// Err returns an error that wraps ErrWrongCluster while the client's addresses lead to another cluster, and otherwise
// nil. It does not block.
func (c *Client) Err() error {
	if cause := c.routes.wrongCluster(); cause != nil {
		return &Error{Kind: KindUnavailable, Err: cause}
	}
	return nil
}

// wrongCluster returns the result of the seeds' vote, or nil. Failing calls send nothing that would start the next
// vote, so this method starts it.
func (r *routes) wrongCluster() error {
	other := r.seeds.elected.Load()
	if other == nil {
		return nil
	}
	r.suspectSeeds(time.Now())
	return fmt.Errorf("%w: the client's addresses lead to the cluster with ID %s, not %s", ErrWrongCluster, *other, r.expectedID())
}

// expectedID returns the ID of the cluster in which calls must run. Without WithClusterID, it is
// empty until the first route table arrives.
func (r *routes) expectedID() string {
	if r.opts.clusterID != "" {
		return r.opts.clusterID
	}
	return r.hub.Load().ClusterID
}
