package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/internal/adminrpc"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// drainTimeout bounds how long a request waits for a drain. The drain continues after the timeout.
const drainTimeout = 45 * time.Second

type nodeRequest struct {
	Node string `json:"node"`
}

// admin calls the node that addrOf selects, which passes it on to the Set's leader.
func (a *API) admin(ctx context.Context, set string, q any, attempt adminrpc.Attempt) error {
	f := adminrpc.New(a.cfg.Dialer)
	defer f.Close()
	err := f.Once(ctx, []string{a.addrOf(ctx, set, q)}, adminrpc.RetryOf(q).Safe(), attempt)
	if r := adminrpc.RefusalOf(err); r != nil || err == nil {
		return refusal(r)
	}
	return notAllocated(err)
}

// callAdmin makes a unary admin call through API.admin, and converts a refusal to an error.
func callAdmin[Q any, R adminrpc.Reply](ctx context.Context, a *API, set string, call func(*rpc.AdminConn, context.Context, Q) (R, error), q Q) (r R, err error) {
	err = a.admin(ctx, set, q, adminrpc.Unary(&r, call, q))
	return r, err
}

// addrOf returns a node of the named Set, or of the Set of the node that q drains or undrains.
// It returns this node if it belongs to that Set, or if the routing table has no such Set.
func (a *API) addrOf(ctx context.Context, set string, q any) string {
	drain, _ := q.(*seqpb.DrainRequest)
	if set == "" && drain == nil {
		return a.cfg.Addr
	}
	c, err := a.cfg.Client(ctx)
	if err != nil {
		return a.cfg.Addr
	}
	for _, s := range c.Routes().Sets {
		wanted := s.Name == set || drain != nil && slices.ContainsFunc(s.Nodes, func(n router.Node) bool { return n.ID == drain.Node })
		if wanted && len(s.Nodes) > 0 && !slices.ContainsFunc(s.Nodes, func(n router.Node) bool { return n.Addr == a.cfg.Addr }) {
			return s.Nodes[0].Addr
		}
	}
	return a.cfg.Addr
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
	err = a.admin(ctx, "", q, adminrpc.Stream((*rpc.AdminConn).Drain, q, func(p *seqpb.DrainProgress) error {
		last = p
		return nil
	}))
	if err == nil && last.GetDone() {
		return writeJSON(w, answers.Drained{Node: node, Moved: last.Moved, MS: last.Ms, Lost: last.Lost})
	}
	if err != nil && ctx.Err() == nil {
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
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	if _, err := callAdmin(ctx, a, "", (*rpc.AdminConn).Undrain, &seqpb.DrainRequest{Node: node}); err != nil {
		return err
	}
	return writeJSON(w, answers.Undrained{Node: node})
}

type rebalanceRequest struct {
	// Set defaults to this node's Set.
	Set    string `json:"set"`
	DryRun bool   `json:"dry_run"`
}

func (a *API) rebalance(w http.ResponseWriter, r *http.Request) error {
	var q rebalanceRequest
	if err := readJSON(r, &q); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	rep, err := callAdmin(ctx, a, q.Set, (*rpc.AdminConn).Rebalance, &seqpb.RebalanceRequest{DryRun: q.DryRun})
	if err != nil {
		return err
	}
	return writeJSON(w, answers.RebalancedOf(rep, q.DryRun))
}

type abortRequest struct {
	// ID is the migration's ID, as shown in the status.
	ID string `json:"id"`
	// TargetLost declares the target Set permanently lost.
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
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	rep, err := callAdmin(ctx, a, "", (*rpc.AdminConn).SetAbort, &seqpb.SetAbortRequest{Id: id, TargetLost: q.TargetLost})
	if err != nil {
		return err
	}
	return writeJSON(w, answers.ConsoleMoveOf(rep.GetMove()))
}
