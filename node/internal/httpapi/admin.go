package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// drainTimeout bounds how long a request waits for a drain. The drain continues after the timeout.
const drainTimeout = 45 * time.Second

type nodeRequest struct {
	Node string `json:"node"`
}

// admin sends a call to the leader of the named Set, by default this node's Set. A request to drain
// an AllocSvr of another Set is retried at that Set's leader.
func (a *API) admin(ctx context.Context, set string, q any, attempt rpc.Attempt) error {
	f := leaderconn.New(a.cfg.Dialer.Admin)
	defer f.Close()
	safe := rpc.RetryOf(q).Safe()
	other, err := a.otherSet(ctx, set)
	if err != nil {
		return err
	}
	if other == nil {
		err = f.Once(ctx, []string{a.cfg.Addr}, safe, attempt)
		if drain, ok := q.(*seqpb.DrainRequest); ok && status.IsUnknownAlloc(leaderconn.RefusalOf(err)) {
			other = a.setOfAlloc(ctx, drain.Node)
		}
	}
	if other != nil {
		err = f.Do(ctx, func() []string { return other.Stores }, safe, nil, attempt)
	}
	if r := leaderconn.RefusalOf(err); r != nil || err == nil {
		return refusal(r)
	}
	p := notAllocated(err)
	if status.CodeOf(err) == seqpb.Code_CODE_UNKNOWN_RESULT {
		p.Remedy = "see /v1/status: the change may have been made, or a majority of the stores may be down"
	}
	return p
}

func callAdmin[Q any, R leaderconn.Reply](ctx context.Context, a *API, set string, call func(*rpc.AdminConn, context.Context, Q) (R, error), q Q) (r R, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = a.admin(ctx, set, q, rpc.ForwardUnary(&r, call, q))
	return r, err
}

// otherSet returns the named Set, or nil if name is empty or this node belongs to that Set.
func (a *API) otherSet(ctx context.Context, name string) (*router.SetRoutes, error) {
	if name == "" {
		return nil, nil
	}
	c, err := a.cfg.Client(ctx)
	if err != nil {
		return nil, notAllocated(err)
	}
	s := c.Routes().Set(name)
	if s == nil {
		return nil, badRequest("there is no Set %q: see /v1/status", name)
	}
	if slices.ContainsFunc(s.Nodes, func(n router.Node) bool { return n.Addr == a.cfg.Addr }) {
		return nil, nil
	}
	return s, nil
}

// setOfAlloc returns the Set of the named AllocSvr, or nil if no Set reports it. It asks the
// stores, because the route table need not list the AllocSvrs of other Sets.
func (a *API) setOfAlloc(ctx context.Context, node string) *router.SetRoutes {
	c, err := a.cfg.Client(ctx)
	if err != nil {
		return nil
	}
	routes := c.Routes().Sets
	for i, s := range a.collectSets(ctx, routes) {
		if slices.ContainsFunc(s.Said.Allocs, func(n *seqpb.AllocStatus) bool { return n.Id == node }) {
			return routes[i]
		}
	}
	return nil
}

func readNode(r *http.Request) (string, error) {
	var q nodeRequest
	if err := readJSON(r, &q); err != nil {
		return "", err
	}
	if q.Node == "" {
		return "", badRequest("no node: want the name of one")
	}
	return q.Node, nil
}

func (a *API) drain(w http.ResponseWriter, r *http.Request) error {
	node, err := readNode(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), drainTimeout)
	defer cancel()
	q := &seqpb.DrainRequest{Node: node}
	var last *seqpb.DrainProgress
	err = a.admin(ctx, "", q, rpc.ForwardStream((*rpc.AdminConn).Drain, q, func(p *seqpb.DrainProgress) error {
		last = p
		return nil
	}))
	if err == nil && last.GetDone() {
		return writeJSON(w, answers.Drained{Node: node, Moved: last.Moved, MS: last.Ms, Lost: last.Lost})
	}
	if err != nil && (ctx.Err() == nil || last == nil) {
		return err
	}
	return &problem{
		Status: http.StatusGatewayTimeout, Kind: "going_on", Detail: "the drain of " + node + " has begun and continues",
		Remedy: "ask again to follow it, or undrain the node to stop it",
	}
}

func (a *API) undrain(w http.ResponseWriter, r *http.Request) error {
	node, err := readNode(r)
	if err != nil {
		return err
	}
	if _, err := callAdmin(r.Context(), a, "", (*rpc.AdminConn).Undrain, &seqpb.DrainRequest{Node: node}); err != nil {
		return err
	}
	return writeJSON(w, answers.Undrained{Node: node})
}

type rebalanceRequest struct {
	// Set names the Set to rebalance. The default is the Set that this node belongs to.
	Set    string `json:"set"`
	DryRun bool   `json:"dry_run"`
}

func (a *API) rebalance(w http.ResponseWriter, r *http.Request) error {
	var q rebalanceRequest
	if err := readJSON(r, &q); err != nil {
		return err
	}
	rep, err := callAdmin(r.Context(), a, q.Set, (*rpc.AdminConn).Rebalance, &seqpb.RebalanceRequest{DryRun: q.DryRun})
	if err != nil {
		return err
	}
	return writeJSON(w, answers.RebalancedOf(rep, q.DryRun))
}

type abortRequest struct {
	// ID is the migration's ID, as shown in the status.
	ID string `json:"id"`
	// TargetLost confirms that the migration's destination Set is permanently lost.
	TargetLost bool `json:"target_lost"`
}

func (a *API) abort(w http.ResponseWriter, r *http.Request) error {
	var q abortRequest
	if err := readJSON(r, &q); err != nil {
		return err
	}
	id, err := strconv.ParseUint(q.ID, 10, 64)
	if err != nil || id == 0 {
		return badRequest("id %q: want the ID of a move, see /v1/status", q.ID)
	}
	rep, err := callAdmin(r.Context(), a, "", (*rpc.AdminConn).SetAbort, &seqpb.SetAbortRequest{Id: id, TargetLost: q.TargetLost})
	if err != nil {
		return err
	}
	return writeJSON(w, answers.ConsoleMoveOf(rep.GetMove()))
}
