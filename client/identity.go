package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// WithClusterID restricts the client to the cluster with this ID, as shown by seqctl status. Without this option, or
// with an empty ID, the client takes the first cluster that is open. Either way, it never uses another.
func WithClusterID(id string) Option { return func(o *options) { o.clusterID = id } }

// ErrWrongCluster is wrapped in the error of every call and watch while most of the addresses given to Dial lead to
// another cluster. That cluster would issue the client's numbers again.
var ErrWrongCluster = errors.New("wrong cluster")

const wrongClusterRemedy = "correct the addresses; if the cluster was rebuilt, restart this program with the new cluster ID"

// Err returns an error that wraps ErrWrongCluster while the client's addresses lead to another cluster. After
// WithOfflineStart, it also returns why the client has not connected yet. Otherwise it returns nil. It does not block.
func (c *Client) Err() error {
	if offline := c.offline.Load(); offline != nil {
		return new(*offline) // The caller may change its copy.
	}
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

// Nodes that start without their volumes form a closed cluster with a new ID, which issues nothing. An application
// that starts beside them must work once the real cluster is back. Routes from a node that does not serve therefore
// bind the client only provisionally, until a call or a watch has had a result. So do cached routes, which an earlier
// process may have got from such a node.

var errMoved = status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "the client has changed clusters since it sent the request")

// bind must precede the use of a result. clusterID is that of the route table from before the request was sent. bind
// refuses the late result of a cluster that the client has left, because the next one may issue the same number.
func (r *routes) bind(clusterID string) error {
	if r.provisional.Load() {
		r.binding.Lock()
		defer r.binding.Unlock()
		if r.hub.Load().ClusterID == clusterID {
			r.provisional.Store(false)
		}
	}
	if r.hub.Load().ClusterID != clusterID {
		return errMoved
	}
	return nil
}

func (r *routes) noteFirstTable(pb *seqpb.RouteTable) {
	if r.opts.clusterID == "" && !r.hub.Load().Known() {
		r.provisional.Store(pb.Provisional)
	}
}

// leaveProvisional moves a client that is not bound yet to the cluster that its seeds have voted for. It reports
// whether it has done so.
func (r *routes) leaveProvisional(seeds []string, clusterID string) bool {
	if !r.provisional.Load() {
		return false
	}
	// Behind a load balancer, the established connections would stay with the closed cluster.
	r.pool.follow(&router.Table{})
	r.mu.Lock()
	for _, s := range r.subscriptions {
		if s.stop != nil {
			s.stop()
		}
	}
	r.mu.Unlock()
	for _, seed := range seeds {
		var reply routesReply
		ctx, cancel := context.WithTimeout(r.base, seedCheckTimeout)
		err := r.pool.use(seed, func(c frames.Conn) (err error) {
			reply, err = r.getRoutes(ctx, c, &seqpb.RoutesRequest{Cluster: r.opts.cluster})
			return err
		})
		cancel()
		if err == nil && reply.table.ClusterID == clusterID {
			return r.moveTo(reply.table, reply.provisional)
		}
	}
	return false
}

// moveTo takes another cluster's table, unless a result has bound the client meanwhile.
func (r *routes) moveTo(t *router.Table, provisional bool) bool {
	r.binding.Lock()
	defer r.binding.Unlock()
	if !r.provisional.Load() {
		return false
	}
	// In this order, bind cannot miss the move.
	r.hub.Replace(t)
	r.provisional.Store(provisional)
	return true
}
