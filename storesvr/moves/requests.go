package moves

import (
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/internal/requestlog"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func (svc *Service) exportRequests(r sets.Range, from uint64) (*seqpb.ExportReply, error) {
	rep := &seqpb.ExportReply{}
	var log requestlog.Log
	if err := svc.group.Read(func(st *state.State) { log, rep.RequestIdsSinceMs = st.Requests.Clone(), st.RequestsSinceMS() }); err != nil {
		return nil, err
	}
	n, end := max(from, log.Start()), log.End()
	for ; n < end && rep.Count < state.ImportMax; n++ {
		if e := log.At(n); r.Contains(e.Space, e.Position) {
			rep.Records, rep.Count = e.Append(rep.Records), rep.Count+1
		}
	}
	rep.RequestIdsNext, rep.Done = n, n >= end
	return rep, nil
}

// copyRequests copies recent request IDs to the migration's target Set, so that a retried request
// gets the same numbers there. It runs once before writes are stopped, and again afterwards for the
// IDs added meanwhile.
func (v *mover) copyRequests(s *chunkCopy) error {
	everExact := false
	if err := v.svc.group.Read(func(st *state.State) {
		everExact = slices.ContainsFunc(st.Spaces(), func(sp terms.Space) bool { return sp.ID == s.r.Space && (sp.Exact || sp.SwitchedMS != 0) })
	}); err != nil || !everExact {
		return err
	}
	for done := false; !done; {
		q := &seqpb.ExportRequest{ClusterId: v.svc.clusterID(), Set: v.from, Range: s.r.Message(), RequestIds: true, RequestIdsFrom: s.requestsFrom}
		rep, err := askSet(v.ctx, v.svc.client, v.from, exportTimeout, func(ctx context.Context, c Conn) (*seqpb.ExportReply, error) { return c.Export(ctx, q) })
		if err == nil && (rep.Count > 0 || !s.imported) {
			err = v.command(v.to, state.ImportRequests{Move: v.id, Part: s.part, NowMS: time.Now().UnixMilli(), SinceMS: rep.RequestIdsSinceMs, Entries: string(rep.Records)})
		}
		if err != nil {
			return err
		}
		s.requestsFrom, done = rep.RequestIdsNext, rep.Done
	}
	return nil
}
