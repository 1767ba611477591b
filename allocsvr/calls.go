package allocsvr

import (
	"cmp"
	"context"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// routeSource implements dispatch.Routes.
type routeSource struct{ *Server }

func (s routeSource) Versions(callerMap, callerSet uint64) (mapVersion, setVersion uint64, changes *seqpb.RouteTable) {
	sv := s.serving.Load()
	if sv == nil {
		return 0, 0, nil
	}
	t := sv.hub.Load()
	if callerMap != 0 || callerSet != 0 {
		changes = t.Behind(sv.Set(), callerMap, callerSet)
	}
	return t.Map.Version, t.VersionOf(sv.Set()), changes
}

// GetRoutes implements seqpb.Seq.
func (s *Server) GetRoutes(_ context.Context, req *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	t, err := s.knownRoutes(req)
	if err != nil {
		return nil, err
	}
	if req.Set != "" {
		d, _ := t.SinceOf(req.Set, 0, 0)
		return d.Message(), nil
	}
	return s.wholeTable(t), nil
}

func (s *Server) wholeTable(t *router.Table) *seqpb.RouteTable {
	whole := t.Whole().Message()
	whole.Provisional = s.provisionalWith(t)
	return whole
}

// Provisional reports whether a client must not take this node's cluster for its own yet. Nodes that have only
// started without their volumes form a cluster of one closed Set, so such a cluster must first be known to be open.
func (s *Server) Provisional() bool { return s.provisionalWith(s.hub.Load()) }

func (s *Server) provisionalWith(t *router.Table) bool {
	sv := s.serving.Load() // Load it before the cluster ID, which a new session sets first.
	open := sv != nil && sv.Told() && sv.Closed() == nil
	// A node that changes clusters gets its session before its routes. Either may be that of the empty cluster.
	if id := s.ClusterID(); id != "" && t.Known() && id != t.ClusterID {
		return true
	}
	return !open && len(t.Sets) <= 1
}

func (s *Server) knownRoutes(req *seqpb.RoutesRequest) (*router.Table, error) {
	if req.Cluster != "" && req.Cluster != s.cfg.Cluster {
		return nil, invalid("this is a node of cluster %q, not %q", s.cfg.Cluster, req.Cluster)
	}
	t := s.hub.Load()
	if !t.Known() {
		return nil, status.Refusef(seqpb.Code_CODE_NOT_READY, "this node knows no routes yet")
	}
	return t, nil
}

// WatchRoutes implements seqpb.Seq. It sends the full route table and then deltas. Updates are not
// queued for a slow consumer, which receives one delta to the latest version when it reads again.
func (s *Server) WatchRoutes(req *seqpb.RoutesRequest, stream seqpb.Seq_WatchRoutesServer) error {
	t, err := s.knownRoutes(req)
	if err != nil {
		return err
	}
	ctx := stream.Context()
	if err := s.awaitPush(ctx); err != nil {
		return err
	}
	if err := stream.Send(s.wholeTable(t)); err != nil {
		return err
	}
	for {
		if _, err := s.hub.Wait(ctx, t); err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node is stopping")
		}
		if err := s.awaitPush(ctx); err != nil {
			return err
		}
		next := s.hub.Load() // includes the changes made during the wait
		d, news := next.Since(t)
		if next.ClusterID != t.ClusterID {
			d, news = next.Whole(), true
		}
		if news {
			if err := stream.Send(d.Message()); err != nil {
				return err
			}
		}
		t = next
	}
}

// routePush is the work of sending routes on one stream. It waits for as long as necessary, because a
// refused client would subscribe again. A client that makes calls gets the routes with its replies anyway.
var routePush = admission.Work{Class: admission.Routes, Keys: 64, Timeout: time.Hour}

// awaitPush takes a turn for the CPU even if the node is idle. One change wakes thousands of streams, which
// would delay Raft heartbeats and lease renewals past their timeouts. A stream holds nothing while it
// sends, so a slow consumer delays no other.
func (s *Server) awaitPush(ctx context.Context) error {
	_, err := s.admission.Turn(routePush, func() context.Context { return ctx })
	return cmp.Or(ctx.Err(), err)
}

// GoOnAnew implements seqpb.Peer. It restarts this node in place with a new binary.
func (s *Server) GoOnAnew(ctx context.Context, req *seqpb.RestartRequest) (*seqpb.SuccessorReply, error) {
	if req.Node != s.cfg.Node {
		return &seqpb.SuccessorReply{Refusal: status.Invalid("this is node %q, not %q", s.cfg.Node, req.Node)}, nil
	}
	if s.cfg.Restart == nil {
		return &seqpb.SuccessorReply{Refusal: status.Invalid("node %q shares its process with a store and cannot restart in place: "+
			"restart that process instead (SIGTERM or systemctl restart), which skips no numbers", s.cfg.Node)}, nil
	}
	releases, err := s.cfg.Restart(ctx)
	if err != nil {
		return &seqpb.SuccessorReply{Refusal: status.Invalid("restart of %q cancelled, the old binary is still "+
			"running; the new one failed its check: %v", s.cfg.Node, err)}, nil
	}
	return &seqpb.SuccessorReply{HandsBack: releases}, nil
}

// TakeWindow implements seqpb.Peer. It receives the recent request IDs of sections that are about
// to move to this node.
func (s *Server) TakeWindow(_ context.Context, req *seqpb.TakeWindowRequest) (*seqpb.TakeWindowReply, error) {
	sv := s.serving.Load()
	if sv == nil || sv.Lost() || notify.Closed(s.dying) {
		return &seqpb.TakeWindowReply{Refusal: &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_NOT_READY, Message: "no session"}}, nil
	}
	return sv.Stage().Take(req), nil
}
