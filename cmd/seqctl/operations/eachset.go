package operations

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/internal/leaderconn"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/node/answers"
)

// AllSets returns the status of all Sets, or of the named one. It waits until each Set is
// bootstrapped and has a leader, because its status is incomplete before then.
func AllSets(ctx context.Context, a *app.App, only string) ([]answers.Set, error) {
	for began := time.Now(); ; {
		st, err := askStatus(ctx, a)
		if err != nil {
			return nil, err
		}
		if only != "" {
			st.Sets = slices.DeleteFunc(st.Sets, func(s answers.Set) bool { return s.Name != only })
			if len(st.Sets) == 0 {
				return nil, cli.Usagef("there is no set %q: see seqctl status", only)
			}
		}
		mute := slices.IndexFunc(st.Sets, func(s answers.Set) bool { return s.Sections == 0 || s.Said.Leader() == nil })
		if mute < 0 {
			return st.Sets, nil
		}
		if time.Since(began) >= a.Timeout {
			return nil, fmt.Errorf("set %s has no leader that can be reached: see seqctl status", st.Sets[mute].Name)
		}
		if !notify.Pause(ctx, app.AdminRetry) {
			return nil, app.Interruption(app.AdminCall{Interrupted: "nothing was changed"})
		}
	}
}

// AtSet runs a call on a Set's leader. It retries while there is no leader, but never repeats a
// call that may have been executed.
func AtSet(ctx context.Context, a *app.App, s *answers.Set, do app.Do) error {
	return a.At(ctx, ctx, storeAddrs(s), app.AdminCall{See: "seqctl status"}, do)
}

// atLeaderOf runs an admin call on the leader of one of the cluster's Sets.
func atLeaderOf(ctx context.Context, a *app.App, cluster *answers.Status, s *answers.Set, do app.Do) error {
	if len(cluster.Sets) == 1 { // The server forwards the call, so seqctl need not reach the stores.
		return a.Admin(ctx, app.AdminCall{}, do)
	}
	return AtSet(ctx, a, s, do)
}

// atSetOf runs an admin call on the leader of the Set that the named AllocSvr belongs to. It tries
// the Set of the --server addresses first.
func atSetOf(parent context.Context, a *app.App, node string, how app.AdminCall, do app.Do) error {
	err := a.Admin(parent, how, do)
	if !status.IsUnknownAlloc(leaderconn.RefusalOf(err)) {
		return err
	}
	st, statusErr := askStatus(parent, a)
	if statusErr != nil || len(st.Sets) == 1 {
		return err
	}
	ctx := parent
	if a.TimeoutGiven || !how.Lasts {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(parent, a.Timeout)
		defer cancel()
	}
	for i := range st.Sets {
		if s := &st.Sets[i]; slices.ContainsFunc(s.Allocs, func(n answers.Alloc) bool { return n.ID == node }) {
			return a.At(parent, ctx, storeAddrs(s), how, do)
		}
	}
	return err
}

func storeAddrs(s *answers.Set) (addrs []string) {
	for i := range s.Stores {
		addrs = append(addrs, s.Stores[i].Addr)
	}
	return addrs
}
