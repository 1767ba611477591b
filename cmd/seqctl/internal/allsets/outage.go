package allsets

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// This file queries a cluster that may have lost its quorum, and names that as the cause of a
// command's failure.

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
	// The command may have used up its timeout, so a long one must not lengthen these questions too.
	defer func(given time.Duration) { a.Timeout = given }(a.Timeout)
	a.Timeout = min(a.Timeout, app.DefaultTimeout)
	cause, certain := findCause(ctx, a)
	if cause == "" {
		return err
	}
	symptom, ok := errors.AsType[unavailable](err)
	if !ok || !certain {
		return errors.New(err.Error() + "\n" + cause)
	}
	if outcome := symptom.Outcome(); outcome != "" {
		cause += "\n" + outcome
	}
	return errors.New(strings.Replace(err.Error(), symptom.Error(), cause, 1))
}

// findCause returns "" if every Set has a leader, or if nothing can be found out. A cause is certain
// if a node has confirmed it. Stores that do not answer seqctl prove nothing by themselves, because
// a firewall, a refused relay or a missing role has the same effect.
func findCause(ctx context.Context, a *app.App) (cause string, certain bool) {
	servers := askServers(ctx, a)
	rep := servers.status
	if rep == nil && servers.notReady != nil {
		return fmt.Sprintf("the server at %s does not serve yet: %s: if this lasts, its Set has no quorum: "+
			"start all initial nodes of a new cluster, or else a majority of the stores; if their data is gone, follow %s",
			servers.notReady.Addr, servers.notReady.Text, status.RecoveryRunbook), true
	}
	// Until the map has changed, there is no other Set to ask.
	if cause := lostQuorum(rep.GetSets()); cause != "" || (rep != nil && rep.MapVersion <= 1) {
		return cause, true
	}
	direct, silent := AskStores(ctx, a)
	// If the server has no status because its stores are down, the silence of a Set is a confirmed outage.
	confirmed := rep == nil && servers.storesDown
	var answered []*seqpb.SetStatus
	var suspected []string
	for i, set := range direct.GetSets() {
		switch {
		case rep != nil && rep.Sets[0].Name == set.Name:
			// The server has reported that this Set has a leader.
		case silent[i] != nil && silent[i].Slow:
			suspected = append(suspected, fmt.Sprintf("Set %s %s: %s", set.Name, silent[i].What(), SlowRemedy))
		case silent[i] == nil || confirmed:
			answered = append(answered, set)
		case rep != nil:
			// The server's answer shows that seqctl has access to administration.
			suspected = append(suspected, fmt.Sprintf("no store of Set %s answers seqctl: if they are down, the Set has no quorum: %s", set.Name, quorumRemedy))
		}
	}
	if cause := lostQuorum(answered); cause != "" {
		return cause, true
	}
	return brief.Join(suspected, "\n"), false
}

const quorumRemedy = "start a majority with their latest data, or recover the Set as in " + status.RecoveryRunbook

// serverAnswers holds what the nodes in --server answered to a status request.
type serverAnswers struct {
	// status is the first status that a node gave, or nil.
	status *seqpb.StatusReply
	// notReady is the refusal of a node that has not reached its stores since it started, or nil.
	notReady *rpc.Error
	// storesDown is true if a node accepted the request, but got no answer from its stores.
	storesDown bool
}

func askServers(ctx context.Context, a *app.App) (answers serverAnswers) {
	ctx, cancel := context.WithTimeout(ctx, min(a.Timeout, SetTimeout(a)))
	defer cancel()
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, addr := range a.Servers {
		asked.Go(func() {
			own, err := a.Dialer.Status(ctx, addr, &seqpb.StatusRequest{})
			mu.Lock()
			defer mu.Unlock()
			if e, ok := errors.AsType[*rpc.Error](err); ok && e.Answered && e.Code == seqpb.Code_CODE_NOT_READY {
				answers.notReady = e
			}
			if StoresDown(err) {
				answers.storesDown = true
			}
			if err == nil && answers.status == nil && len(own.Sets) > 0 {
				answers.status = own
				cancel()
			}
		})
	}
	asked.Wait()
	return answers
}

// StoresDown reports whether a status request failed as it does when the node that accepted it
// cannot reach its stores.
func StoresDown(err error) bool {
	e, ok := errors.AsType[*rpc.Error](err)
	if !ok || e.NotSent {
		return false
	}
	return (e.Answered && e.Code == seqpb.Code_CODE_UNAVAILABLE) || errors.Is(err, context.DeadlineExceeded)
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
			causes = append(causes, problems[i].What+": "+quorumRemedy)
		case problems[i].Node != "": // That store says why it does not lead.
			causes = append(causes, problems[i].What+". "+problems[i].Why)
		default:
			causes = append(causes, problems[i].What+": try again; if this lasts, its stores cannot form a quorum: check their logs and ports, or follow "+status.RecoveryRunbook)
		}
	}
	return brief.Join(causes, "\n")
}
