package operations

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/cmd/internal/backupstream"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// AllSets returns the status of all Sets. It waits until each Set is bootstrapped and has a leader,
// because its status is incomplete before then.
func AllSets(ctx context.Context, a *app.App) ([]answers.Set, error) {
	found, err := allsets.AwaitLeaders(ctx, a, "")
	if err != nil {
		return nil, err
	}
	if len(found.Down) > 0 {
		return nil, app.OneLine(brief.Errors(found.Down))
	}
	return found.Ready, nil
}

// errNoSuchNode returns absent, unless the node may belong to a Set that did not answer.
func errNoSuchNode(view *allsets.View, node string, absent error) error {
	if err := view.Incomplete(); err != nil {
		return fmt.Errorf("no Set that answers has %q: %w", node, err)
	}
	return absent
}

// severalSets returns the routes of all Sets, or nil if there is only one. It also returns nil for a
// server without routes, which then reports its own failure to the command.
func severalSets(ctx context.Context, a *app.App) []*router.SetRoutes {
	if routes, err := allsets.Routes(ctx, a); err == nil && len(routes.Sets) > 1 {
		return routes.Sets
	}
	return nil
}

// reachesOnlyServer reports whether --server answers but no store does at its own address, as behind a port
// forward. The silence of other Sets is then no sign of an outage.
func reachesOnlyServer(ctx context.Context, a *app.App) bool {
	rep, silent := allsets.AskStores(ctx, a)
	return rep != nil && !slices.ContainsFunc(silent, func(s *allsets.Silence) bool { return s == nil || s.Slow })
}

// warnOfSetsLeftOut names the Sets that a command cannot cover through --server.
func warnOfSetsLeftOut(a *app.App, view *allsets.View) {
	var names []string
	for _, s := range view.Sets {
		if len(s.Stores) == 0 {
			names = append(names, "set "+s.Name)
		}
	}
	fmt.Fprintf(a.Err, "warning: only --server can be reached, so this leaves out %s: repeat it with a node of each\n",
		cmp.Or(brief.Names(names), "the other Sets"))
}

// askEach sends a request to the leaders of the Sets at once. It passes the replies to use, in the order
// of the Sets, and then returns the failures.
func askEach[Q any, R leaderconn.Reply](ctx context.Context, a *app.App, all []*router.SetRoutes,
	call func(*rpc.AdminConn, context.Context, Q) (R, error), q Q, use func(set string, reply R),
) error {
	limited, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	how := app.AdminCall{Repeatable: rpc.RetryOf(q).Safe(), See: "seqctl status"}
	replies, failures := make([]R, len(all)), make([]error, len(all))
	var asked sync.WaitGroup
	for i, s := range all {
		asked.Go(func() { failures[i] = a.At(ctx, limited, s.Stores, how, rpc.ForwardUnary(&replies[i], call, q)) })
	}
	asked.Wait()
	for i, s := range all {
		if failures[i] != nil {
			failures[i] = fmt.Errorf("set %s: %w", s.Name, failures[i])
			continue
		}
		use(s.Name, replies[i])
	}
	return brief.Errors(failures)
}

// AtSet runs a call on a Set's leader. It retries while there is no leader, but never repeats a
// call that may have been executed.
func AtSet(ctx context.Context, a *app.App, s *answers.Set, do app.Do) error {
	return a.At(ctx, ctx, storeAddrs(s), app.AdminCall{See: "seqctl status"}, do)
}

// atLeaderOf runs an admin call on the leader of one of the cluster's Sets.
func atLeaderOf(ctx context.Context, a *app.App, cluster *allsets.View, s *answers.Set, how app.AdminCall, do app.Do) error {
	if len(cluster.Sets) == 1 { // The server forwards the call, so seqctl need not reach the stores.
		return a.Admin(ctx, how, do)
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
	st, statusErr := allsets.Ask(parent, a)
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
	return errNoSuchNode(st, node, err)
}

func storeAddrs(s *answers.Set) (addrs []string) {
	for i := range s.Stores {
		addrs = append(addrs, s.Stores[i].Addr)
	}
	return addrs
}

// FetchBackup writes a Set's backup to w.
func FetchBackup(ctx context.Context, a *app.App, s *answers.Set, q *seqpb.BackupRequest, w io.Writer) error {
	return AtSet(ctx, a, s, func(ctx context.Context, conn *rpc.AdminConn) (*seqpb.Refusal, error) {
		return backupstream.Fetch(ctx, conn, q, w)
	})
}

// EachCounter visits the counters that a Set has stored, and returns its metadata.
func EachCounter(ctx context.Context, a *app.App, s *answers.Set, visit func(backup.Counter) error) (*state.Meta, error) {
	var fetch sync.WaitGroup
	var fetchErr error
	r, w := io.Pipe()
	fetch.Go(func() {
		fetchErr = FetchBackup(ctx, a, s, &seqpb.BackupRequest{Transient: true}, w)
		w.CloseWithError(fetchErr)
	})
	summary, err := backup.Read(r, visit)
	r.CloseWithError(err)
	fetch.Wait()
	return summary.Meta, cmp.Or(fetchErr, err)
}
