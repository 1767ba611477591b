package allocsvr

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// invalid returns an INVALID_ARGUMENT error that rejects a whole request before any of it is
// executed.
func invalid(format string, args ...any) error {
	return status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, format, args...)
}

// startupWait is how long a starting process delays requests instead of rejecting them. It is much
// longer than a normal restart takes.
const startupWait = time.Second

// awaitServing returns the components that serve requests. During startup it waits up to
// startupWait for the node to become ready. At most MaxInFlight requests may wait.
//
// Waiting shortens the outage after a crash. Clients reconnect before the new process is ready, and
// a rejection would make them back off for much longer.
func (s *Server) awaitServing(waits func() context.Context, wait time.Duration) (*serving, error) {
	if !notify.Closed(s.starting) {
		ctx, cancel := context.WithTimeout(waits(), wait)
		defer cancel()
		defer s.issueCounters.Waiting.Add(-1)
		if s.issueCounters.Waiting.Add(1) <= int64(s.cfg.MaxInFlight) {
			select {
			case <-s.starting:
			case <-ctx.Done():
			}
		}
	}
	return s.currentServing()
}

// currentServing returns the current session's components, or an error if there is no session.
func (s *Server) currentServing() (*serving, error) {
	sv := s.serving.Load()
	if sv == nil && notify.Closed(s.dying) {
		return nil, status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node is stopping")
	}
	if sv == nil {
		return nil, status.Refusef(seqpb.Code_CODE_NOT_READY, "this node has no session yet: no leader of the store group has answered")
	}
	return sv, nil
}

// PipelineConfig configures a request pipeline that runs on this server. Package node adds
// forwarding and metrics.
func (s *Server) PipelineConfig() dispatch.Config {
	return dispatch.Config{
		Local: backend{s}, Routes: routeSource{s}, Guard: s.Guard(), WatchLimits: s.watchLimits, Admission: s.admission,
		MaxKeys: s.cfg.MaxBatchKeys, MaxCount: s.cfg.MaxN, MaxWait: s.cfg.MaxWait,
		WatchHandover: s.watchHandover, Provisional: s.Provisional,
		ReachLeader: func(ctx context.Context) error { return s.session.ReachLeader(ctx) },
		LeaderFor:   func() time.Duration { return s.session.LeaderFor() },
	}
}
