// Package controlforms converts between the Control service and the forms that its calls have in
// releases up to 0.6.0, where they are options of other RPCs. The Serve functions answer the
// clients of those releases, and OldServer calls their servers.
package controlforms

import (
	"context"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// ServeMoveLeader answers a Rebalance request that names a leader.
func ServeMoveLeader(ctx context.Context, c seqpb.Control, q *seqpb.RebalanceRequest) (*seqpb.RebalanceReply, error) {
	rep, err := c.MoveLeader(ctx, &seqpb.MoveLeaderRequest{Store: q.Leader})
	if err != nil || rep.Refusal != nil {
		return &seqpb.RebalanceReply{Refusal: rep.GetRefusal()}, err
	}
	return &seqpb.RebalanceReply{Leader: q.Leader}, nil
}

// ServeTop answers a Status request for the busiest keys, which need a higher role than a status.
func ServeTop(ctx context.Context, c seqpb.Control) (*seqpb.StatusReply, error) {
	if err := access.LoginOf(ctx).May(access.TopRule); err != nil {
		return nil, err
	}
	rep, err := c.Top(ctx, &seqpb.TopRequest{})
	return &seqpb.StatusReply{Refusal: rep.GetRefusal(), Top: &seqpb.Top{Entries: rep.GetEntries()}}, err
}

// ServeRecordEvent answers an Events request that carries an event.
func ServeRecordEvent(ctx context.Context, c seqpb.Control, q *seqpb.EventsRequest) (*seqpb.EventsReply, error) {
	rep, err := c.RecordEvent(ctx, &seqpb.RecordEventRequest{Event: q.Record})
	return &seqpb.EventsReply{Refusal: rep.GetRefusal()}, err
}

// ServeSpaceSet answers a SpaceAdd request that changes a space.
func ServeSpaceSet(ctx context.Context, c seqpb.Control, q *seqpb.SpaceAddRequest) (*seqpb.SpaceAddReply, error) {
	setting := status.SettingExact
	switch {
	case q.ChangeMaxJump:
		setting = status.SettingMaxJump
	case q.ChangeWorkers:
		setting = status.SettingWorkers
	}
	rep, err := c.SpaceSet(ctx, &seqpb.SpaceSetRequest{Space: q.Space, Setting: setting})
	return &seqpb.SpaceAddReply{Refusal: rep.GetRefusal(), Space: rep.GetSpace()}, err
}

// Conn has the RPCs that carry the released forms.
type Conn interface {
	Rebalance(context.Context, *seqpb.RebalanceRequest) (*seqpb.RebalanceReply, error)
	Status(context.Context, *seqpb.StatusRequest) (*seqpb.StatusReply, error)
	Events(context.Context, *seqpb.EventsRequest) (*seqpb.EventsReply, error)
	SpaceAdd(context.Context, *seqpb.SpaceAddRequest) (*seqpb.SpaceAddReply, error)
}

// OldServer provides the Control service on a connection to a server that lacks it.
func OldServer(c Conn) seqpb.Control { return oldServer{c} }

type oldServer struct{ conn Conn }

func (s oldServer) MoveLeader(ctx context.Context, q *seqpb.MoveLeaderRequest) (*seqpb.MoveLeaderReply, error) {
	if q.Store == "" {
		return &seqpb.MoveLeaderReply{Refusal: invalid("the request names no store")}, nil
	}
	// A leader before 0.6.0 ignores the store. The dry run keeps it from moving sections instead.
	rep, err := s.conn.Rebalance(ctx, &seqpb.RebalanceRequest{Leader: q.Store, DryRun: true})
	refusal := rep.GetRefusal()
	if err == nil && refusal == nil && rep.Leader != q.Store {
		refusal = invalid("the leader runs a release that cannot move the leadership: upgrade it, or restart it so that another store leads")
	}
	return &seqpb.MoveLeaderReply{Refusal: refusal}, err
}

func (s oldServer) Top(ctx context.Context, _ *seqpb.TopRequest) (*seqpb.TopReply, error) {
	rep, err := s.conn.Status(ctx, &seqpb.StatusRequest{Top: true})
	if err == nil && rep.Top == nil { // It has returned the cluster's status instead.
		return &seqpb.TopReply{Refusal: invalid("its release takes no samples")}, nil
	}
	return &seqpb.TopReply{Entries: rep.GetTop().GetEntries()}, err
}

// RecordEvent has no effect on a store before 0.6.0, which returns its newest event instead.
func (s oldServer) RecordEvent(ctx context.Context, q *seqpb.RecordEventRequest) (*seqpb.RecordEventReply, error) {
	rep, err := s.conn.Events(ctx, &seqpb.EventsRequest{Record: q.Event, Limit: 1})
	return &seqpb.RecordEventReply{Refusal: rep.GetRefusal()}, err
}

func (s oldServer) SpaceSet(ctx context.Context, q *seqpb.SpaceSetRequest) (*seqpb.SpaceSetReply, error) {
	old := &seqpb.SpaceAddRequest{Space: q.Space, Change: true}
	switch q.Setting {
	case status.SettingExact:
	case status.SettingMaxJump:
		old.ChangeMaxJump = true
	case status.SettingWorkers:
		old.ChangeWorkers = true
	default:
		return &seqpb.SpaceSetReply{Refusal: status.UnknownSetting(q.Setting)}, nil
	}
	rep, err := s.conn.SpaceAdd(ctx, old)
	return &seqpb.SpaceSetReply{Refusal: rep.GetRefusal(), Space: rep.GetSpace()}, err
}

func invalid(message string) *seqpb.Refusal {
	return &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_INVALID, Message: message}
}
