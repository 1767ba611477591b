package admin

import (
	"context"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Events returns the newest events of the whole cluster.
func (d directory) Events(_ context.Context, q *seqpb.EventsRequest) (rep *seqpb.EventsReply, err error) {
	rep = &seqpb.EventsReply{}
	defer d.refused(&rep.Refusal, &err)
	if err := d.requireDirectoryLeader(); err != nil {
		return rep, err
	}
	var log state.Events
	if err := d.group.Read(func(st *state.State) { log = st.Meta.Events }); err != nil {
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
