// Package outage queries a cluster that may have lost its quorum, and names that as the cause of a
// command's failure.
package outage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/internal/leaderconn"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/node/health"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// unavailable is an error that says no more than that no leader took a call.
type unavailable interface {
	error
	// Outcome is what the user must know about the call besides the cause, or "".
	Outcome() string
}

// Explain returns the error of a failed command, with the outage that caused it if there is one.
// A failed call shows only a symptom, such as a timeout or a refused connection to the last store
// that was tried. Explain therefore asks the cluster, which can take a few seconds.
func Explain(ctx context.Context, a *app.App, err error) error {
	refusal := leaderconn.RefusalOf(err)
	refused := refusal != nil && !leaderconn.Transient(refusal)
	if cli.ExitCode(err) != cli.ExitFailed || refused || !a.Contacted() || ctx.Err() != nil {
		return err
	}
	cause := findCause(ctx, a)
	if cause == "" {
		return err
	}
	symptom, ok := errors.AsType[unavailable](err)
	if !ok {
		return errors.New(err.Error() + "\n" + cause)
	}
	if outcome := symptom.Outcome(); outcome != "" {
		cause += "\n" + outcome
	}
	return errors.New(strings.Replace(err.Error(), symptom.Error(), cause, 1))
}

// findCause returns "" if every Set has a leader, or if nothing can be found out.
func findCause(ctx context.Context, a *app.App) string {
	rep, notReady := askServers(ctx, a)
	if rep == nil && notReady != nil {
		return fmt.Sprintf("the server at %s does not serve yet: %s: if this lasts, its Set has no quorum: "+
			"start all initial nodes of a new cluster, or else a majority of the stores; if their data is gone, follow %s",
			notReady.Addr, notReady.Text, status.QuorumRunbook)
	}
	// Until the map has changed, there is no other Set to ask.
	if cause := lostQuorum(rep.GetSets()); cause != "" || (rep != nil && rep.MapVersion <= 1) {
		return cause
	}
	// The first answer is the better one, because seqctl may be unable to reach the stores directly.
	answered := func(s *seqpb.SetStatus) bool { return rep != nil && rep.Sets[0].Name == s.Name }
	return lostQuorum(slices.DeleteFunc(StatusFromRoutes(ctx, a).GetSets(), answered))
}

// askServers returns the first status that a node in --server gives. Without one, it returns the
// refusal of a node that has not reached its stores since it started, if there is such a node.
func askServers(ctx context.Context, a *app.App) (rep *seqpb.StatusReply, notReady *rpc.Error) {
	ctx, cancel := context.WithTimeout(ctx, min(a.Timeout, SetTimeout))
	defer cancel()
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, addr := range a.Servers {
		asked.Go(func() {
			own, err := askStatus(ctx, a, addr)
			mu.Lock()
			defer mu.Unlock()
			if e, ok := errors.AsType[*rpc.Error](err); ok && e.Answered && e.Code == seqpb.Code_CODE_NOT_READY {
				notReady = e
			}
			if err == nil && rep == nil && len(own.Sets) > 0 {
				rep = own
				cancel()
			}
		})
	}
	asked.Wait()
	return rep, notReady
}

func askStatus(ctx context.Context, a *app.App, addr string) (*seqpb.StatusReply, error) {
	conn, err := a.Dialer.Admin(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Status(ctx, &seqpb.StatusRequest{})
}

// lostQuorum describes the Sets that have no leader, with the remedy.
func lostQuorum(sets []*seqpb.SetStatus) string {
	var causes []string
	for _, set := range sets {
		problems := health.Problems([]health.Set{{SetStatus: set}}, nil, time.Now())
		i := slices.IndexFunc(problems, func(p health.Problem) bool { return p.Kind == health.NoQuorum || p.Kind == health.NoLeader })
		switch {
		case i < 0 || len(set.Stores) == 0: // Without stores to ask, nothing is known.
		case problems[i].Kind == health.NoQuorum:
			causes = append(causes, problems[i].What+": start a majority with their latest data, or follow "+status.QuorumRunbook)
		default:
			causes = append(causes, problems[i].What+": try again; if this lasts, its stores cannot form a quorum: check their logs and ports, or follow "+status.QuorumRunbook)
		}
	}
	return strings.Join(causes, "\n")
}
