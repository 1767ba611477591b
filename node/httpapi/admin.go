package httpapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// drainTimeout bounds how long a call follows a drain, which itself goes on.
const drainTimeout = 45 * time.Second

type nodeRequest struct {
	Node string `json:"node"`
}

// admin calls a node of the Set, this one for "", which passes it on to the Set's leader.
func (a *API) admin(ctx context.Context, set string, call func(*rpc.AdminConn) error) error {
	conn, err := a.cfg.Dialer.Admin(a.addrOf(ctx, set))
	if err != nil {
		return notAllocated(err)
	}
	defer conn.Close()
	if err := call(conn); err != nil {
		return notAllocated(err)
	}
	return nil
}

// ask is admin for a call of one reply.
func ask[Q any, R interface{ GetRefusal() *seqpb.Refusal }](ctx context.Context, a *API, set string, call func(*rpc.AdminConn, context.Context, Q) (R, error), q Q) (r R, err error) {
	err = a.admin(ctx, set, func(c *rpc.AdminConn) (err error) {
		r, err = call(c, ctx, q)
		return errors.Join(err, refusal(r.GetRefusal()))
	})
	return r, err
}

// addrOf is this node, or one of the Set if this one is of another.
func (a *API) addrOf(ctx context.Context, set string) string {
	if set == "" {
		return a.cfg.Addr
	}
	c, err := a.cfg.Client(ctx)
	if err != nil {
		return a.cfg.Addr
	}
	s := c.Routes().Set(set)
	if s == nil || len(s.Nodes) == 0 {
		return a.cfg.Addr
	}
	for i := range s.Nodes {
		if s.Nodes[i].Addr == a.cfg.Addr {
			return a.cfg.Addr
		}
	}
	return s.Nodes[0].Addr
}

// setOf is the Set that a node is of; "" if it is not known, as after its end.
func (a *API) setOf(ctx context.Context, node string) string {
	if c, err := a.cfg.Client(ctx); err == nil {
		for _, s := range c.Routes().Sets {
			for i := range s.Nodes {
				if s.Nodes[i].ID == node {
					return s.Name
				}
			}
		}
	}
	return ""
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
	out := answers.Drained{Node: node}
	err = a.admin(ctx, a.setOf(ctx, node), func(c *rpc.AdminConn) error {
		progress, err := c.Drain(ctx, &seqpb.DrainRequest{Node: node})
		if err != nil {
			return err
		}
		defer progress.Close()
		for {
			p, err := progress.Recv()
			if errors.Is(err, io.EOF) || ctx.Err() != nil {
				return &problem{
					Status: http.StatusGatewayTimeout, Kind: "going_on", Detail: "the drain of " + node + " has begun and continues",
					Remedy: "ask again to follow it, or undrain the node to stop it",
				}
			}
			if err != nil {
				return err
			}
			if err := refusal(p.Refusal); err != nil {
				return err
			}
			out.Moved, out.MS, out.Lost = p.Moved, p.Ms, p.Lost
			if p.Done {
				return nil
			}
		}
	})
	if err != nil {
		return err
	}
	return writeJSON(w, out)
}

func (a *API) undrain(w http.ResponseWriter, r *http.Request) error {
	node, err := readNode(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	if _, err := ask(ctx, a, a.setOf(ctx, node), (*rpc.AdminConn).Undrain, &seqpb.DrainRequest{Node: node}); err != nil {
		return err
	}
	return writeJSON(w, answers.Undrained{Node: node})
}

type rebalanceRequest struct {
	// Set is this node's by default.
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
	rep, err := ask(ctx, a, q.Set, (*rpc.AdminConn).Rebalance, &seqpb.RebalanceRequest{DryRun: q.DryRun})
	if err != nil {
		return err
	}
	return writeJSON(w, answers.RebalancedOf(rep, q.DryRun))
}

type abortRequest struct {
	// ID of the move, as status has it.
	ID string `json:"id"`
	// TargetLost gives the target up as lost for good.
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
	rep, err := ask(ctx, a, "", (*rpc.AdminConn).SetAbort, &seqpb.SetAbortRequest{Id: id, TargetLost: q.TargetLost})
	if err != nil {
		return err
	}
	return writeJSON(w, answers.ConsoleMoveOf(rep.GetMove()))
}
