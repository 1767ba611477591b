package admin

import (
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// enforceWaitMax limits the wait for the nodes to enforce a user list.
	enforceWaitMax = 10 * time.Second
	// A store is not waited for if it has not answered its leader for disconnectedAfter.
	disconnectedAfter = time.Second
)

var enforcePoll = backoff.Policy{First: 2 * time.Millisecond, Longest: 200 * time.Millisecond}

// awaitEnforced waits until the connected nodes of all Sets enforce a version of the user list. It returns
// the nodes and Sets that have not confirmed that in time. The change is committed already, so the
// wait ends early enough for the caller to learn of it.
func (svc *Service) awaitEnforced(ctx context.Context, version uint64) []string {
	wait := enforceWaitMax
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)*3/4)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	ofSets := notify.Parallel(svc.allSets(), func(set sets.SetInfo) []string {
		lagging := []string{"set " + set.Name}
		for polls := 0; len(lagging) > 0 && svc.ctx.Err() == nil && notify.Pause(ctx, enforcePoll.Delay(polls)); polls++ {
			if said := svc.leaderStatus(ctx, set); said != nil && ctx.Err() == nil {
				lagging = laggingNodes(said, version)
			}
		}
		return lagging
	})
	unconfirmed := slices.Concat(ofSets...)
	slices.Sort(unconfirmed)
	return slices.Compact(unconfirmed) // Both tiers of a combined node have its name.
}

// laggingNodes lists the nodes that may still enforce an older user list. An AllocSvr counts for as
// long as it has a session, because it serves until its lease ends.
func laggingNodes(set *seqpb.SetStatus, version uint64) (nodes []string) {
	lags := func(r *seqpb.NodeReport) bool {
		return r == nil || r.NextUsersVersion != 0 && r.NextUsersVersion <= version
	}
	for _, n := range set.Allocs {
		if lags(n.Report) {
			nodes = append(nodes, "node "+n.Id)
		}
	}
	for _, n := range set.Stores {
		if lags(n.Report) && time.Duration(n.LastContactMs)*time.Millisecond < disconnectedAfter {
			nodes = append(nodes, "node "+n.Id)
		}
	}
	return nodes
}

// allSets returns the name and the stores of each Set.
func (svc *Service) allSets() (all []sets.SetInfo) {
	// A state machine failure is reported elsewhere.
	_ = svc.group.Read(func(st *state.State) { all = st.Published.Sets })
	return all
}

// leaderStatus returns a Set's status, or nil unless it comes from the Set's leader.
func (svc *Service) leaderStatus(ctx context.Context, set sets.SetInfo) *seqpb.SetStatus {
	// Ask as this node. The caller's change may have ended the caller's own right to the status.
	own, cancel := context.WithTimeout(svc.ctx, 3*svc.peerTimeout())
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	rep := svc.statusOf(own, set)
	if !isFromLeader(rep) || rep.Sets[0].Name != set.Name {
		return nil
	}
	return rep.Sets[0]
}
