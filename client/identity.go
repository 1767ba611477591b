package client

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// WithClusterID restricts the client to the cluster with this ID, as shown by seqctl status. Without this option, or
// with an empty ID, the client takes the first cluster that is open. Either way, it never uses another.
func WithClusterID(id string) Option { return func(o *options) { o.clusterID = id } }

// ErrWrongCluster is wrapped in the error of every call and watch while most of the addresses given to Dial lead to
// another cluster. That cluster would issue the client's numbers again.
var ErrWrongCluster = errors.New("wrong cluster")

const wrongClusterRemedy = "correct the addresses; if the cluster was replaced, restart this program with the new cluster ID"

// Err returns an error that wraps ErrWrongCluster while the client's addresses lead to another cluster. After
// WithOfflineStart, it also returns why the client has not connected yet. Otherwise it returns nil. It does not block.
func (c *Client) Err() error {
	if offline := c.routes.identity.offline.Load(); offline != nil {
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
	other := r.identity.other.Load()
	if other == nil {
		return nil
	}
	r.suspectSeeds(time.Now())
	return fmt.Errorf("%w: the client's addresses lead to the cluster with ID %s, not %s", ErrWrongCluster, *other, r.identity.id())
}

// binding says how firmly a client belongs to the cluster of its routes.
type binding = int32

const (
	// bound is final. A client is bound by a given ID, by routes from an open cluster, or by its first result.
	bound binding = iota
	// cached means that the routes are from the cache file. The client follows a majority of its seeds.
	cached
	// provisional means that no node of the routes' cluster is known to serve. Nodes that start without their volumes
	// form a closed cluster with a new ID, which issues nothing. An application that starts beside them must work
	// once the real cluster is back, so the client takes the first open cluster that a seed leads to.
	provisional
)

// identity is the cluster that a client belongs to. A client changes its cluster at most once, and never after it has
// used a result, because the next cluster may issue the same numbers.
type identity struct {
	// given is the ID from WithClusterID, or empty.
	given string
	hub   *router.Hub

	// mu orders a change of clusters and the first result. The fields below can be read without it.
	mu      sync.Mutex
	binding atomic.Int32
	// moved is set once the client has changed clusters.
	moved atomic.Bool
	// other is the other cluster that most seeds have named. It is nil again once most name the client's own.
	other atomic.Pointer[string]
	// offline is why the client has no route table yet, or nil; see WithOfflineStart.
	offline atomic.Pointer[Error]
}

// id returns the ID of the cluster in which calls must run. Without WithClusterID, it is
// empty until the first route table arrives.
func (i *identity) id() string { return cmp.Or(i.given, i.hub.Load().ClusterID) }

func (i *identity) is(b binding) bool { return i.binding.Load() == b }

var errMoved = status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "the client has changed clusters since it sent the request")

// accept must precede the use of a node's result. It binds the client, and refuses the late result of a cluster
// that the client has left.
func (i *identity) accept(from *node) error {
	if !i.is(bound) {
		i.mu.Lock()
		i.binding.Store(bound)
		i.mu.Unlock()
	}
	if i.moved.Load() && !from.afterMove {
		return errMoved
	}
	return nil
}

// takeRoutes merges fetched routes into the client's table, or lets them overrule the table if any
// Sets are in doubt.
func (i *identity) takeRoutes(reply routesReply, doubted []string) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if id := i.id(); id != "" && reply.table.ClusterID != id {
		return fmt.Errorf("it belongs to the cluster with ID %s, not %s: check the address", reply.table.ClusterID, id)
	}
	if !reply.provisional {
		i.binding.Store(bound)
	}
	if len(doubted) > 0 {
		return i.hub.Overrule(reply.table, doubted)
	}
	return i.hub.Merge(reply.delta)
}

// join binds the client to the open cluster of a table, unless it is bound already. It reports whether the client
// has changed clusters.
func (i *identity) join(t *router.Table) (moved bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.is(bound) {
		return false
	}
	// The order lets accept work without the lock: a node that is created after moved is set gets only requests with
	// the new ID, and whoever sees the client bound also sees the move.
	if moved = t.ClusterID != i.id(); moved {
		i.hub.Replace(t)
		i.moved.Store(true)
		i.other.Store(nil)
	}
	i.binding.Store(bound)
	return moved
}

// elect records the cluster that most seeds have named. It reports whether that has made the client's calls fail.
func (i *identity) elect(id string) (beginsToFail bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if id == i.id() {
		i.other.Store(nil)
		return false
	}
	return i.other.Swap(&id) == nil
}

// resolve is like Key.resolve, for a key that a caller has given.
func (i *identity) resolve(t *router.Table, key *Key) (terms.Key, *terms.Space, error) {
	id, space, err := key.resolve(t)
	// The real cluster may have the space, and an application would take the error as final.
	if space == nil && key.form != formNone && (i.is(provisional) || t.ClusterID != i.id()) {
		err = &Error{Kind: KindUnavailable, Key: *key, Err: fmt.Errorf("the cluster is not open yet, and has no space %q so far", key.space)}
	}
	return id, space, err
}
