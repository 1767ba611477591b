package admin

import (
	"context"
	"slices"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Events returns the newest events of the whole cluster.
func (svc *Service) Events(ctx context.Context, q *seqpb.EventsRequest) (rep *seqpb.EventsReply, err error) {
	rep = &seqpb.EventsReply{}
	defer svc.refused(&rep.Refusal, &err)
	var log state.Events
	if err := svc.readDirectory(func(st *state.State) { log = st.Meta.Events }); err != nil {
		return rep, err
	}
	for number, e := range log.After(q.After) {
		rep.Events = append(rep.Events, &seqpb.Event{
			Number: number, TimeMs: uint64(e.TimeMS), Kind: e.Kind, Set: e.Set, About: e.About,
			User: e.User, From: e.From, Detail: e.Detail, Failed: e.Failed,
		})
	}
	if n := len(rep.Events); q.Limit != 0 && n > int(q.Limit) {
		rep.Events = rep.Events[n-int(q.Limit):]
	}
	return rep, nil
}

// record appends an AllocSvr's event. Every node that takes part in a job reports it, and only the
// first report is kept.
func (svc *Service) record(ctx context.Context, e *seqpb.Event) error {
	if !access.LoginOf(ctx).IsNode() {
		return status.Invalidf("only nodes can add to the audit log")
	}
	event := state.Event{TimeMS: int64(e.TimeMs), Kind: e.Kind, Set: e.Set, About: e.About, User: e.User, From: e.From, Detail: e.Detail, Failed: e.Failed}
	svc.recording.Lock()
	defer svc.recording.Unlock()
	known := false
	err := svc.group.Read(func(st *state.State) {
		known = terms.IsJob(e.Kind) && slices.ContainsFunc(st.Events.List, func(old state.Event) bool {
			return old.Kind == e.Kind && old.About == e.About && old.User == e.User
		})
	})
	if err != nil || known {
		return err
	}
	return svc.commit(ctx, state.Note{Events: []state.Event{event}})
}
