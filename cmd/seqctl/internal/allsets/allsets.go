// Package allsets gives commands a status or an error for each Set, so that none mistakes the Sets
// that answer for the whole cluster.
//
// The directory's list of Sets is the newest. While it does not answer, the list comes from the route
// table, which every node serves without a quorum.
package allsets

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

// View is the status of a cluster. A Set that did not answer has only its name and ranges there.
type View struct {
	*answers.Status
	// Listed has the name, ranges and store addresses of each Set. It may be empty if there is only one.
	Listed []*seqpb.SetSummary
	// Degraded is the failure of the nodes in --server, if the status had to come from the stores.
	Degraded error

	// unlisted is set if further Sets may exist.
	unlisted error
	silent   []*Silence
	// unassigned has the ranges that the directory assigns to no Set.
	unassigned []string
}

// Incomplete returns an error if the view lacks a Set or its nodes.
func (v *View) Incomplete() error {
	var silent []error
	for _, s := range v.silent {
		silent = append(silent, s)
	}
	if err := errors.Join(v.unlisted, brief.Errors(silent)); err != nil {
		return fmt.Errorf("%w: see seqctl status", app.OneLine(err))
	}
	return nil
}

// Ask queries every Set once. It fails if none answers, and may then still return what the route table
// shows.
func Ask(ctx context.Context, a *app.App) (*View, error) {
	v, err := ask(ctx, a)
	if err != nil {
		return v, err
	}
	suspected := v.missingRanges()
	if len(suspected) == 0 {
		return v, nil
	}
	if v, err = ask(ctx, a); err != nil {
		return v, err
	}
	v.addProblems(health.MissingProblems(health.ConfirmedMissing(suspected, v.missingRanges()))...)
	return v, nil
}

// missingRanges returns the ranges that the list of Sets has, but no Set's status.
func (v *View) missingRanges() health.RangesBySet {
	assigned := health.RangesBySet{sets.Unassigned: v.unassigned}
	for _, listed := range v.Listed {
		assigned[listed.Name] = listed.Ranges
	}
	said, moves := answers.ReportsOf(v.Status)
	return health.FindMissing(assigned, said, moves)
}

func ask(ctx context.Context, a *app.App) (*View, error) {
	var rep *seqpb.StatusReply
	storesDown := false
	err := a.Admin(ctx, app.Question, func(ctx context.Context, c *rpc.AdminConn) (_ *seqpb.Refusal, err error) {
		rep, err = c.Status(ctx, &seqpb.StatusRequest{})
		storesDown = storesDown || StoresDown(err)
		return rep.GetRefusal(), err
	})
	if err != nil && storesDown {
		return askStores(ctx, a, err)
	}
	if err != nil {
		return nil, err
	}
	v := &View{}
	if isOnlySet(rep) {
		v.Status = answers.StatusOf(rep, nil)
		return v, nil
	}
	moves, directoryErr := v.list(ctx, a)
	v.addListed(ctx, a, rep)
	v.Status = answers.StatusOf(rep, moves)
	v.explainSilence(rep, directoryErr)
	return v, nil
}

// isOnlySet reports whether a status shows that there never was a second Set. A store without a leader
// may not have applied its log, and a Set without ranges may be a new one that is not registered yet.
func isOnlySet(rep *seqpb.StatusReply) bool {
	return rep.MapVersion <= 1 && len(rep.Sets) > 0 && hasLeader(rep.Sets[0]) && len(rep.Sets[0].Ranges) > 0
}

func hasLeader(s *seqpb.SetStatus) bool { return (&health.Set{SetStatus: s}).Leader() != nil }

// askStores bypasses the nodes in --server, which have failed with the given error.
func askStores(ctx context.Context, a *app.App, failure error) (*View, error) {
	rep, silent := AskStores(ctx, a)
	if rep == nil {
		return nil, failure
	}
	v := &View{Status: answers.StatusOf(rep, nil), Degraded: failure}
	for i, s := range rep.Sets {
		listed := &seqpb.SetSummary{Name: s.Name, Ranges: s.Ranges}
		for _, store := range s.Stores {
			listed.Stores = append(listed.Stores, store.Addr)
		}
		v.Listed = append(v.Listed, listed)
		if silent[i] != nil {
			v.silent = append(v.silent, silent[i])
			if silent[i].Slow { // The route table's status would show a lost quorum.
				v.replaceProblems(silenceProblem(silent[i]))
			}
		}
	}
	if !slices.ContainsFunc(rep.Sets, hasLeader) {
		return v, failure
	}
	return v, nil
}

// list fills in v.Listed. It returns the migrations in progress, or the directory's failure.
func (v *View) list(ctx context.Context, a *app.App) ([]answers.Move, error) {
	rep, err := app.AskOnce(ctx, a, a.Servers, SetTimeout(a), (*rpc.AdminConn).SetList, &seqpb.SetListRequest{})
	if err == nil {
		v.Listed, v.unassigned = rep.Sets, rep.Unassigned
		return Moves(ctx, a)
	}
	routes, routesErr := Routes(ctx, a)
	if routesErr != nil {
		v.unlisted = fmt.Errorf("neither the directory nor a route table lists the Sets: %w", routesErr)
	} else {
		v.Listed = listOf(routes)
	}
	return nil, err
}

func listOf(t *client.Table) (list []*seqpb.SetSummary) {
	for _, s := range t.Sets {
		list = append(list, &seqpb.SetSummary{Name: s.Name, Ranges: health.Assigned(t, s.Name), Stores: s.Stores})
	}
	return list
}

// addListed adds the status of the listed Sets that rep lacks.
func (v *View) addListed(ctx context.Context, a *app.App, rep *seqpb.StatusReply) {
	missing := slices.DeleteFunc(slices.Clone(v.Listed), func(s *seqpb.SetSummary) bool {
		return slices.ContainsFunc(rep.Sets, func(have *seqpb.SetStatus) bool { return have.Name == s.Name })
	})
	found := make([]*seqpb.SetStatus, len(missing))
	failures := make([]*Silence, len(missing))
	var asked sync.WaitGroup
	for i, s := range missing {
		asked.Go(func() { found[i], failures[i] = AskSet(ctx, a, s) })
	}
	asked.Wait()
	for i, s := range missing {
		if failures[i] != nil {
			found[i] = &seqpb.SetStatus{Name: s.Name, Ranges: s.Ranges}
			v.silent = append(v.silent, failures[i])
		}
	}
	rep.Sets = append(rep.Sets, found...)
	slices.SortFunc(rep.Sets, func(x, y *seqpb.SetStatus) int { return strings.Compare(x.Name, y.Name) })
}

// addProblems adds critical problems that no single Set's status shows. They follow a lost quorum, because that may
// explain why other Sets cannot be queried.
func (v *View) addProblems(problems ...health.Problem) {
	for _, p := range slices.Backward(problems) {
		v.insertAfter(p, health.NoQuorum, health.NoLeader)
	}
}

// insertAfter puts p behind the last problem that has one of the kinds, or else first.
func (v *View) insertAfter(p health.Problem, kinds ...health.Kind) {
	at := 0
	for i, other := range v.Advice {
		if slices.Contains(kinds, other.Kind) {
			at = i + 1
		}
	}
	v.Advice, v.Problems = slices.Insert(v.Advice, at, p), slices.Insert(v.Problems, at, p.String())
}

// Moves returns the migrations that have not ended. It tries each server once.
func Moves(ctx context.Context, a *app.App) ([]answers.Move, error) {
	rep, err := app.AskOnce(ctx, a, a.Servers, SetTimeout(a), (*rpc.AdminConn).SetMoves, &seqpb.SetMovesRequest{})
	return answers.MovesUnderWay(rep.GetMoves()), err
}
