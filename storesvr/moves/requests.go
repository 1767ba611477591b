package moves

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

// exportRequests returns a page of a range's request IDs. The generated ones are included, because a
// call that is being retried may follow its key to the target Set.
func (svc *Service) exportRequests(r sets.Range, cursor uint64) (*seqpb.ExportReply, error) {
	rep := &seqpb.ExportReply{}
	var requests, generated requestlog.Log
	var marks []uint64
	if err := svc.group.Read(func(st *state.State) {
		requests, generated, marks = st.Requests.Clone(), st.Generated.Clone(), st.Evicted.Marks()
		rep.RequestIdsSinceMs = st.RequestsSinceMS()
	}); err != nil {
		return nil, err
	}
	addToRecords := func(e requestlog.Entry) {
		e.Counted = false
		rep.Records = e.Append(rep.Records)
	}
	addGenerated := func(e requestlog.Entry) { rep.GeneratedIds = e.Append(rep.GeneratedIds) }
	// The caller treats the cursor as opaque. It holds the low 32 bits of a position in each log.
	inRequests := exportLog(rep, r, &requests, uint32(cursor), addToRecords)
	inGenerated := exportLog(rep, r, &generated, uint32(cursor>>32), addGenerated)
	rep.RequestIdsNext = uint64(uint32(inRequests)) | inGenerated<<32
	rep.Done = inRequests == requests.End() && inGenerated == generated.End()
	if rep.Done { // The last page's marks also cover what was evicted between two pages.
		rep.EvictedMarks, rep.EvictedMs = requestlog.AppendMarks(nil, marks), requests.EvictedMS
	}
	return rep, nil
}

// exportLog adds entries to a page until it is full, and returns the position at which it stopped. It
// starts at the position with the given low bits, or at the oldest entry if there is no such position.
// Sending an entry twice is harmless.
func exportLog(page *seqpb.ExportReply, r sets.Range, log *requestlog.Log, from uint32, add func(requestlog.Entry)) uint64 {
	n, end := log.Start(), log.End()
	if behind := uint64(uint32(end) - from); from != 0 && behind <= end-n {
		n = end - behind
	}
	for ; n < end && page.Count < state.ImportMax; n++ {
		if e := log.At(n); r.Contains(e.Space, e.Position) {
			add(*e)
			page.Count++
		}
	}
	return n
}

// copyRequests copies recent request IDs to the migration's target Set, so that a retried request
// gets the same numbers there. It runs once before writes are stopped, and again afterwards for the
// IDs added meanwhile.
func (v *mover) copyRequests(s *chunkCopy) error {
	var everExact bool
	if err := v.svc.group.Read(func(st *state.State) {
		everExact = slices.ContainsFunc(st.Spaces(), func(sp terms.Space) bool { return sp.ID == s.r.Space && (sp.Exact || sp.SwitchedMS != 0) })
	}); err != nil || !everExact {
		return err
	}
	for done := false; !done; {
		q := &seqpb.ExportRequest{
			ClusterId: v.svc.clusterID(), Set: v.from, Range: s.r.Message(),
			RequestIds: true, RequestIdsFrom: s.requestsFrom, GeneratedApart: true,
		}
		rep, err := askSet(v.ctx, v.svc, v.from, exportTimeout, Conn.Export, q)
		if err == nil && (rep.Count > 0 || len(rep.EvictedMarks) > 0 || !s.imported) {
			err = v.command(v.to, state.ImportRequests{
				Move: v.id, Part: s.part, NowMS: clock.Wall(v.svc.cfg.Clock).UnixMilli(), SinceMS: rep.RequestIdsSinceMs,
				Entries: string(rep.Records), Generated: string(rep.GeneratedIds), EvictedMarks: string(rep.EvictedMarks), EvictedMS: rep.EvictedMs,
			})
		}
		if err != nil {
			return err
		}
		s.requestsFrom, done = rep.RequestIdsNext, rep.Done
	}
	return nil
}
