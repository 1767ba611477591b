package operations

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/outage"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/node/health"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func askStatus(ctx context.Context, a *app.App) (*answers.Status, error) {
	rep, err := app.Ask(ctx, a, app.Question, (*rpc.AdminConn).Status, &seqpb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	return completeStatus(ctx, a, rep), nil
}

func completeStatus(ctx context.Context, a *app.App, rep *seqpb.StatusReply) *answers.Status {
	moves, unreachable := addOtherSets(ctx, a, rep)
	j := answers.StatusOf(rep, moves)
	// List a lost quorum first, because it may explain why other Sets cannot be queried.
	at := 0
	for i, p := range j.Advice {
		if p.Kind == health.NoQuorum || p.Kind == health.NoLeader {
			at = i + 1
		}
	}
	for _, what := range slices.Backward(unreachable) {
		p := health.Problem{Kind: health.SetUnreachable, Bad: true, What: what, Why: "Without a quorum its keys are not served. Check that a majority of its stores is running and reachable, or follow " + status.QuorumRunbook + ".", Command: "systemctl start seqsvr # or seqsvr run --config seqsvr.yaml; with separate tiers: storesvr"}
		j.Advice, j.Problems = slices.Insert(j.Advice, at, p), slices.Insert(j.Problems, at, p.String())
	}
	return j
}

// diagnose returns the cluster's status for display. If the server cannot reach its stores,
// diagnose queries them directly, and returns both that status and the error.
func diagnose(ctx context.Context, a *app.App) (*answers.Status, error) {
	var rep *seqpb.StatusReply
	storesDown := false
	err := a.Admin(ctx, app.Question, func(ctx context.Context, c *rpc.AdminConn) (_ *seqpb.Refusal, err error) {
		rep, err = c.Status(ctx, &seqpb.StatusRequest{})
		if outage.StoresDown(err) {
			storesDown = true
		}
		return rep.GetRefusal(), err
	})
	if err == nil {
		return completeStatus(ctx, a, rep), nil
	}
	if storesDown {
		if rep := outage.StatusFromRoutes(ctx, a); rep != nil {
			j := answers.StatusOf(rep, nil)
			if len(j.Problems) > 0 {
				return j, err
			}
		}
	}
	return nil, err
}

// addOtherSets adds the status of the cluster's other Sets to rep. It returns the migrations in
// progress, and a message for each Set that did not answer.
func addOtherSets(ctx context.Context, a *app.App, rep *seqpb.StatusReply) (moves []answers.Move, unheard []string) {
	if rep.MapVersion <= 1 {
		// No keys were ever assigned to a second Set.
		return nil, nil
	}
	parent := ctx
	ctx, cancel := context.WithTimeout(ctx, 2*outage.SetTimeout)
	defer cancel()
	list, err := askSets(ctx, a)
	if err == nil {
		moves, err = movesInProgress(ctx, a)
	}
	if err != nil && !isOnlySet(parent, a, rep) {
		unheard = append(unheard, "The directory Set does not answer, so migrations are paused and other Sets are not shown")
	}
	var asked sync.WaitGroup
	var mu sync.Mutex
	for _, s := range list {
		if slices.ContainsFunc(rep.Sets, func(have *seqpb.SetStatus) bool { return have.Name == s.Name }) {
			continue
		}
		asked.Go(func() {
			st, err := outage.AskSet(ctx, a, s)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				st = &seqpb.SetStatus{Name: s.Name, Ranges: s.Ranges}
				unheard = append(unheard, fmt.Sprintf("set %s: none of its stores (%s) answers: %v", s.Name, strings.Join(s.Stores, ", "), app.OneLine(err)))
			}
			rep.Sets = append(rep.Sets, st)
		})
	}
	asked.Wait()
	slices.SortFunc(rep.Sets, func(x, y *seqpb.SetStatus) int { return strings.Compare(x.Name, y.Name) })
	slices.Sort(unheard)
	return moves, unheard
}

// isOnlySet reports whether the given status is that of the cluster's only Set. It reads the
// server's routing table, which is available without a quorum.
func isOnlySet(ctx context.Context, a *app.App, rep *seqpb.StatusReply) bool {
	if len(rep.Sets) != 1 || !rep.Sets[0].Directory {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, min(a.Timeout, outage.SetTimeout))
	defer cancel()
	cl, err := a.Dial(ctx)
	if err != nil {
		return false
	}
	defer cl.Close()
	return len(cl.Routes().Sets) == 1
}

// askSets returns the cluster's Sets. It tries each server once.
func askSets(ctx context.Context, a *app.App) ([]*seqpb.SetSummary, error) {
	rep, err := app.AskOnce(ctx, a, a.Servers, outage.SetTimeout, (*rpc.AdminConn).SetList, &seqpb.SetListRequest{})
	return rep.GetSets(), err
}

// movesInProgress returns the migrations that have not ended. It tries each server once.
func movesInProgress(ctx context.Context, a *app.App) (out []answers.Move, err error) {
	rep, err := app.AskOnce(ctx, a, a.Servers, outage.SetTimeout, (*rpc.AdminConn).SetMoves, &seqpb.SetMovesRequest{})
	for _, m := range rep.GetMoves() {
		if j := answers.MoveOf(m); j.UnderWay() {
			out = append(out, j)
		}
	}
	return out, err
}
