package moves

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	// setCallTimeout limits one call to another Set's store, so that an unresponsive store does not
	// prevent trying the others.
	setCallTimeout = time.Second
	// askTimeout limits a health check of another Set.
	askTimeout = time.Second
)

// askSet calls the leader of a Set, which may be this Set, following redirects. The call may be
// retried, so it must be idempotent.
func askSet[Q any, R leaderconn.Reply](ctx context.Context, svc *Service, set string, timeout time.Duration, call func(Conn, context.Context, Q) (R, error), q Q) (R, error) {
	return askAt(ctx, svc, set, svc.Addresses(set), timeout, call, q)
}

func askAt[Q any, R leaderconn.Reply](ctx context.Context, svc *Service, set string, addrs []string, timeout time.Duration, call func(Conn, context.Context, Q) (R, error), q Q) (r R, err error) {
	err = svc.others.Once(ctx, addrs, true, leaderconn.Within(timeout, func(ctx context.Context, to Conn) (_ *seqpb.Refusal, err error) {
		r, err = call(to, ctx, q)
		return r.GetRefusal(), err
	}))
	var none R
	switch {
	case ctx.Err() != nil:
		return none, ctx.Err()
	case leaderconn.Retryable(err, true):
		return none, fmt.Errorf("set %q: no store took the call: %w: are a majority of them running?", set, err)
	case err != nil:
		return none, fmt.Errorf("set %q: %w", set, err)
	}
	return r, nil
}

// Addresses returns the known store addresses of a Set. For this node's own Set, this node's
// address comes first.
func (svc *Service) Addresses(set string) (addrs []string) {
	if set == svc.cfg.Set {
		addrs = append(addrs, svc.cfg.Self.RPCAddr)
	}
	_ = svc.group.Read(func(st *state.State) {
		m := &st.Meta
		if set == svc.cfg.Set {
			addrs = append(addrs, m.StoreAddresses()...)
			return
		}
		if info, ok := m.Published.Info(set); ok {
			addrs = slices.Clone(info.Stores)
		}
		if set == m.Published.Home || set == "" {
			addrs = slices.Concat(svc.firstSet.Load().GetStores(), addrs, svc.cfg.Directory)
		}
	})
	return distinct(addrs)
}

// distinct removes the repetitions from a list, and keeps its order.
func distinct(addrs []string) []string {
	seen := map[string]bool{}
	return slices.DeleteFunc(addrs, func(addr string) bool {
		repeated := seen[addr]
		seen[addr] = true
		return repeated
	})
}

type ownStore struct{ *Service }

func (ownStore) Close() error { return nil }

// Home returns the name of the Set that holds the cluster's directory, or "" if it is not known
// yet.
func (svc *Service) Home() (home string) {
	_ = svc.group.Read(func(st *state.State) { home = st.Meta.Published.Home })
	return home
}

// HasDirectory reports whether this Set is the directory Set.
func (svc *Service) HasDirectory() (yes bool) {
	_ = svc.group.Read(func(st *state.State) { yes = st.Meta.Directory != nil })
	return yes
}

func (svc *Service) commandSet(ctx context.Context, set string, cmd state.Command) (state.Reply, error) {
	outcome, _, err := svc.commandBusySet(ctx, set, cmd)
	return outcome, err
}

// commandBusySet also reports whether callers are waiting for that Set's stores.
func (svc *Service) commandBusySet(ctx context.Context, set string, cmd state.Command) (outcome state.Reply, busy bool, err error) {
	q := &seqpb.SetCommandRequest{ClusterId: svc.clusterID(), Set: set, Command: codec.EncodeCommand(nil, cmd)}
	rep, err := askSet(ctx, svc, set, commandTimeout, Conn.Command, q)
	if err != nil {
		return state.Reply{}, false, err
	}
	outcome, err = codec.DecodeReply(rep.Outcome)
	return outcome, rep.CallersWaiting, err
}

// Note commits events to the event log in the directory Set.
func (svc *Service) Note(ctx context.Context, events state.Note) error {
	home := svc.Home()
	if home == "" {
		return errors.New("it is not known yet which set has the directory")
	}
	_, err := svc.commandSet(ctx, home, events)
	return err
}

func (svc *Service) clusterID() (id string) {
	_ = svc.group.Read(func(st *state.State) { id = st.Meta.Genesis.ClusterID })
	return id
}

// CheckQuorum verifies that a Set of this cluster has a leader with a quorum, and that the Set is not
// below state.MinVersion.
func (svc *Service) CheckQuorum(ctx context.Context, set string, addrs []string) (*seqpb.PartStateReply, error) {
	rep, err := svc.askLeader(ctx, set, addrs)
	if err != nil {
		return nil, err
	}
	return rep, state.CheckMinVersion(set, rep.ClusterVersion)
}

// askLeader returns what the leader of a Set says about itself, once it has confirmed its quorum.
func (svc *Service) askLeader(ctx context.Context, set string, addrs []string) (*seqpb.PartStateReply, error) {
	q := &seqpb.PartStateRequest{ClusterId: svc.clusterID(), Set: set}
	rep, err := askAt(ctx, svc, set, addrs, askTimeout, Conn.PartState, q)
	if err != nil {
		return nil, fmt.Errorf("set %q has no leader with a quorum that can serve a migration: %w", set, err)
	}
	return rep, nil
}

// askStores concurrently requests the free disk space of each store of a Set. It returns the replies of the
// stores that respond, and belong to the Set.
func (svc *Service) askStores(ctx context.Context, set string) []*seqpb.PartStateReply {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	q := &seqpb.PartStateRequest{ClusterId: svc.clusterID(), Set: set, Local: true}
	replies := notify.Parallel(svc.Addresses(set), func(addr string) (rep *seqpb.PartStateReply) {
		if to, err := svc.others.To(addr); err == nil {
			rep, _ = to.PartState(ctx, q)
		}
		return rep
	})
	return slices.DeleteFunc(replies, func(rep *seqpb.PartStateReply) bool { return rep == nil || rep.Refusal != nil })
}

// countRanges counts a Set's keys in the given ranges. On an error it returns the count so far.
func (svc *Service) countRanges(ctx context.Context, set string, ranges []sets.Range) (total uint64, err error) {
	for _, r := range ranges {
		for rep, err := range svc.pages(ctx, set, &seqpb.ExportRequest{Range: r.Message(), CountOnly: true}) {
			if err != nil {
				return total, err
			}
			total += uint64(rep.Count)
		}
	}
	return total, nil
}

// pages iterates over the pages of an export until the last page or an error. The caller may modify
// the request between pages.
func (svc *Service) pages(ctx context.Context, set string, q *seqpb.ExportRequest) iter.Seq2[*seqpb.ExportReply, error] {
	return func(yield func(*seqpb.ExportReply, error) bool) {
		q.ClusterId, q.Set = svc.clusterID(), set
		for {
			page := *q // copy the request, because an earlier call that timed out may still be reading it
			rep, err := askSet(ctx, svc, set, exportTimeout, Conn.Export, &page)
			if !yield(rep, err) || err != nil || rep.Done {
				return
			}
			q.After = rep.Last
		}
	}
}
