package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Top refuses, because a store does not see the clients' requests.
func (*Service) Top(context.Context, *seqpb.TopRequest) (*seqpb.TopReply, error) {
	return &seqpb.TopReply{Refusal: status.Refusal(seqpb.RefusalCode_REFUSAL_INVALID, "a store takes no samples: ask an AllocSvr")}, nil
}

// RecordEvent appends an AllocSvr's event to the audit log.
func (svc *Service) RecordEvent(ctx context.Context, q *seqpb.RecordEventRequest) (rep *seqpb.RecordEventReply, err error) {
	rep = &seqpb.RecordEventReply{}
	defer svc.refused(&rep.Refusal, &err)
	if err := svc.requireDirectoryLeader(); err != nil {
		return rep, err
	}
	if q.Event == nil {
		return rep, status.Invalidf("the request has no event")
	}
	return rep, svc.record(ctx, q.Event)
}

// SpaceSet changes one setting of a space, or drops the space.
func (svc *Service) SpaceSet(ctx context.Context, q *seqpb.SpaceSetRequest) (rep *seqpb.SpaceSetReply, err error) {
	rep = &seqpb.SpaceSetReply{}
	name := q.Space.GetName()
	var command state.Command
	var about string
	switch q.Setting {
	case status.SettingExact:
		command = state.SetExact{Space: name, Exact: q.Space.GetExact(), NowMS: time.Now().UnixMilli()}
		about = fmt.Sprintf("%s exact=%t", name, q.Space.GetExact())
	case status.SettingMaxJump:
		limit := terms.Seq(q.Space.GetMaxJump())
		command, about = state.SetMaxJump{Space: name, Limit: limit}, fmt.Sprintf("%s max_jump=%d", name, limit)
	case status.SettingWorkers:
		workers := terms.Workers{From: q.Space.GetWorkersFrom(), To: q.Space.GetWorkersTo()}
		command, about = state.SetWorkers{Space: name, Workers: workers}, fmt.Sprintf("%s snowflake_workers=%s", name, workers)
	case status.SettingDropped:
		return svc.dropSpace(ctx, name, q.CheckOnly)
	default:
		rep.Refusal = status.UnknownSetting(q.Setting)
		return rep, nil
	}
	defer svc.audit(ctx, "set space", about, &rep.Refusal, &err)
	rep.Space, err = svc.commitSpace(ctx, name, command)
	return rep, err
}
