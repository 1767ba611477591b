package allocsvr

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// invalid refuses a whole request; nothing of it was done.
func invalid(format string, args ...any) error {
	return status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, format, args...)
}

// startupWait is for how long after its start a process keeps callers who come
// before it serves. One that resumes its session serves after a fraction of it.
const startupWait = time.Second

// arrived is present for a request that says before it waits. A process that has just started
// keeps it until it serves for the first time, but not longer than startupWait, nor if as many
// wait already as may: the process before it may have been killed a moment ago. Its callers
// are at the port already, and would else be told to come again, and most of what they are
// kept from their numbers would be their own back-off.
func (s *Server) arrived(waits func() context.Context, wait time.Duration) (*serving, error) {
	if !isClosed(s.starting) {
		ctx, cancel := context.WithTimeout(waits(), wait)
		defer cancel()
		defer s.issued.Waiting.Add(-1)
		if s.issued.Waiting.Add(1) <= int64(s.cfg.MaxInFlight) {
			select {
			case <-s.starting:
			case <-ctx.Done():
			}
		}
	}
	return s.present()
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// present is what serves a request, or why nothing does.
func (s *Server) present() (*serving, error) {
	sv := s.serving.Load()
	if sv == nil && isClosed(s.dying) {
		return nil, status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node is stopping")
	}
	if sv == nil {
		return nil, status.Refusef(seqpb.Code_CODE_NOT_READY, "this node has no session yet: no leader of the store group has answered")
	}
	return sv, nil
}

// Patience is how long a request may wait: a little less than its caller will,
// so that the caller still hears why.
func (s *Server) Patience(timeoutMs uint32) time.Duration {
	return dispatch.Timeout(timeoutMs, s.cfg.MaxWait)
}

// PipelineConfig configures a request pipeline that runs on this server. Package node adds
// forwarding and metrics.
func (s *Server) PipelineConfig() dispatch.Config {
	return dispatch.Config{
		Local: backend{s}, Routes: routeSource{s}, Guard: s.Guard(),
		MaxKeys: s.cfg.MaxBatchKeys, MaxCount: s.cfg.MaxN, MaxWait: s.cfg.MaxWait,
	}
}

// Alloc implements seqpb.Seq.
func (s *Server) Alloc(ctx context.Context, req *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	return s.seq.Alloc(ctx, req)
}

// AllocInline is Alloc into an empty reply, whose memory is used. It calls waits
// for a context before it does anything that may take long, and so never for
// a few warm keys.
func (s *Server) AllocInline(req *seqpb.AllocRequest, rep *seqpb.AllocReply, waits func() context.Context) error {
	return s.seq.AllocInline(nil, req, rep, waits)
}

// Current implements seqpb.Seq.
func (s *Server) Current(ctx context.Context, req *seqpb.CurrentRequest) (*seqpb.CurrentReply, error) {
	return s.seq.Current(ctx, req)
}

// CurrentInline is to Current what AllocInline is to Alloc.
func (s *Server) CurrentInline(req *seqpb.CurrentRequest, rep *seqpb.CurrentReply, waits func() context.Context) error {
	return s.seq.CurrentInline(nil, req, rep, waits)
}

// Advance asks for a key of this process to be raised, and holds the answer.
type Advance = issue.Advance

// Advance implements seqpb.Seq.
func (s *Server) Advance(ctx context.Context, req *seqpb.AdvanceRequest) (*seqpb.AdvanceReply, error) {
	return s.seq.Advance(ctx, req)
}

// Gaps implements seqpb.Seq. Any node of the keys' Set answers it, whoever owns them.
func (s *Server) Gaps(ctx context.Context, req *seqpb.GapsRequest) (*seqpb.GapsReply, error) {
	return s.seq.Gaps(ctx, req)
}

// WatchKeys implements seqpb.Seq. It ends by itself when every key has left.
func (s *Server) WatchKeys(req *seqpb.WatchKeysRequest, stream seqpb.Seq_WatchKeysServer) error {
	return s.seq.WatchKeys(req, stream)
}

// CheckKeys says what is wrong with the keys of a request; nil if nothing is.
func (s *Server) CheckKeys(space string, uids []uint64, names []string) error {
	if _, err := s.present(); err != nil {
		return err
	}
	return s.seq.CheckKeys(context.Background(), space, uids, names)
}
