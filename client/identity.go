package client

import (
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/router"
)

// WithClusterID restricts the client to the cluster with this ID, as shown by seqctl status. A
// restore changes the ID, so such a client does not follow a restore. Without this option, the
// client stays with the first cluster that answers for as long as any of its nodes responds.
func WithClusterID(id string) Option { return WithClusterIDSource(func() string { return id }) }

// WithClusterIDSource is WithClusterID for an ID that may change. id must not block.
// While it returns "", the option has no effect.
func WithClusterIDSource(id func() string) Option { return func(o *options) { o.clusterID = id } }

// clusterTransport is a Transport that can prevent calls from running on nodes of other clusters.
type clusterTransport interface {
	// ForCluster returns a Transport whose calls, except those for routes, run only in the cluster that id names.
	ForCluster(id func() string) Transport
}

func (t framesTransport) ForCluster(id func() string) Transport {
	t.cluster = id
	return t
}

// pinnedID returns the cluster ID set with WithClusterID, or "" if there is none.
func (o *options) pinnedID() string {
	if o.clusterID == nil {
		return ""
	}
	return o.clusterID()
}

// expectedID returns the ID of the cluster in which calls must run. Without WithClusterID, it is
// empty until the first route table arrives.
func (r *routes) expectedID() string {
	if id := r.opts.pinnedID(); id != "" {
		return id
	}
	return r.hub.Load().ClusterID
}

type foreignError struct {
	addr     string
	table    *router.Table
	expected string
}

func (e *foreignError) Error() string {
	return fmt.Sprintf("it belongs to the cluster with ID %s, not %s: check the address", e.table.ClusterID, e.expected)
}

// successor returns the routes of a cluster that has replaced the client's cluster, or nil. It is
// called after no known node has answered for the old cluster.
//
// The old cluster may merely be unreachable, while an unrelated cluster has taken over one of its
// addresses. A new cluster is therefore accepted only if it was restored more recently than the old
// one, or answers at a majority of the addresses given to Dial.
func (r *routes) successor(answers []*foreignError) *router.Table {
	if r.opts.pinnedID() != "" {
		return nil
	}
	servers := slices.Compact(slices.Sorted(slices.Values(r.servers)))
	votes := map[string]int{}
	for _, a := range answers {
		if slices.Contains(servers, a.addr) {
			votes[a.table.ClusterID]++
		}
		if 2*votes[a.table.ClusterID] > len(servers) || lastRestore(a.table) > lastRestore(r.hub.Load()) {
			return a.table
		}
	}
	return nil
}

// lastRestore returns the time of the cluster's latest restore in Unix milliseconds, or 0 if there
// was none.
func lastRestore(t *router.Table) (ms int64) {
	for _, s := range t.Sets {
		for _, at := range s.Restores.TimesMS {
			ms = max(ms, at)
		}
	}
	return ms
}

func (r *routes) switchTo(t *router.Table) {
	r.opts.logger.Warn("the cluster has a new id, as after a restore; routes replaced",
		"cluster", t.Cluster, "held", r.hub.Load().ClusterID, "got", t.ClusterID)
	r.hub.Replace(t)
}
