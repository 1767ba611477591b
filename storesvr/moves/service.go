package moves

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	setWaitMax = 30 * time.Second
	// setWaitsMax limits the concurrent long polls. Further ones are rejected as busy.
	setWaitsMax = 1024
	// setCommandsMax limits the commands from other Sets that are in flight. Further ones are
	// rejected as busy.
	setCommandsMax = 64
	// exportMax limits the records in one export page, and exportBytesMax is the approximate limit
	// on its size.
	exportMax      = 16 << 10
	exportBytesMax = 2 << 20
	countMax       = 64 << 10
)

var _ seqpb.Sets = (*Service)(nil)

// Directory returns the Set map and the user list. It waits until either is newer than the caller's
// version, or until the requested wait has elapsed.
func (svc *Service) Directory(ctx context.Context, q *seqpb.DirectoryRequest) (*seqpb.DirectoryReply, error) {
	refuse := func(r *seqpb.Refusal) (*seqpb.DirectoryReply, error) { return &seqpb.DirectoryReply{Refusal: r}, nil }
	if q.Cluster != svc.cfg.Cluster {
		return refuse(status.Refusal(seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, "this store belongs to cluster %q, not %q: check the addresses of the directory", svc.cfg.Cluster, q.Cluster))
	}
	if err := status.CheckVersion("the calling store", q.MaxVersion, svc.group.ClusterVersion()); err != nil {
		return refuse(status.Refusal(seqpb.RefusalCode_REFUSAL_WRONG_VERSION, "%v", err))
	}
	if err := svc.group.StopIfSuperseded(q.ClusterId, q.DirectorySet, q.DirectoryBootstrapId); err != nil {
		return refuse(status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)) // The caller tries the next address.
	}
	if q.Linearizable {
		if r := svc.leader.Linearizable(ctx); r != nil {
			return refuse(r)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, min(time.Duration(q.WaitMs)*time.Millisecond, setWaitMax))
	defer cancel()
	if !notify.Take(svc.setWaits) {
		return refuse(status.Refusal(seqpb.RefusalCode_REFUSAL_BUSY, "%d requests are waiting for directory updates, which is the limit", setWaitsMax))
	}
	defer func() { <-svc.setWaits }()
	for {
		changed := svc.changed.Wait()
		rep := &seqpb.DirectoryReply{}
		due := false
		if err := svc.group.Read(func(st *state.State) {
			m := &st.Meta
			g := &m.Genesis
			switch {
			case g.Sections == 0:
				rep.Refusal = status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "this set is not bootstrapped yet")
			case q.ClusterId != "" && q.ClusterId != g.ClusterID:
				rep.Refusal = status.Refusal(seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, "cluster %q has id %s, not %s: it was bootstrapped again or restored", g.Cluster, g.ClusterID, q.ClusterId)
			case m.Directory == nil:
				rep.Refusal = status.Invalid("set %q does not have the directory, set %q has: name the addresses of its stores", g.Set, m.Published.Home)
			default:
				due = m.Directory.Map.Version > q.WaitVersion || m.Users.Version > q.UsersVersion || ctx.Err() != nil
				if !due {
					return // Every Set waits here, and encoding delays the log, so only a reply is encoded.
				}
				rep.Cluster, rep.ClusterId, rep.Spaces = g.Cluster, g.ClusterID, status.Spaces(m.Spaces())
				rep.Published, rep.Users = codec.EncodePublished(nil, &m.Directory.Published), m.EncodedUsers()
				rep.ClusterVersion, rep.Closed = m.ClusterVersion(), m.Closed != ""
				rep.Excluded = m.Recovery.Replaced.Excludes(q.Set, q.WaitVersion)
			}
		}); err != nil {
			return nil, err
		}
		if rep.Refusal != nil || due {
			return rep, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		case <-svc.ctx.Done():
			return refuse(status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", raftnode.ErrStopping))
		}
	}
}

func (svc *Service) checkSet(clusterID, set string) *seqpb.Refusal {
	if r := svc.leader.CheckCluster(clusterID); r != nil {
		return r
	}
	if set != svc.cfg.Set {
		return status.Invalid("this store belongs to set %q, not %q", svc.cfg.Set, set)
	}
	return nil
}

func (svc *Service) isClosed() (closed bool) {
	_ = svc.group.Read(func(st *state.State) { closed = st.Closed != "" })
	return closed
}

// closedRefusal pauses a migration whose source or target has closed since it began. A closed source may have
// stale counters or none, which the target would serve. A closed target serves nothing.
func (svc *Service) closedRefusal() *seqpb.Refusal {
	return status.Invalid("it is closed, so no keys move until it is open: seqctl status says why, and how to open it")
}

// Command commits a migration command in this Set.
func (svc *Service) Command(ctx context.Context, q *seqpb.SetCommandRequest) (*seqpb.SetCommandReply, error) {
	refuse := func(r *seqpb.Refusal) (*seqpb.SetCommandReply, error) { return &seqpb.SetCommandReply{Refusal: r}, nil }
	if svc.leader.Leading() == nil {
		return refuse(svc.leader.Refusal())
	}
	if r := svc.checkSet(q.ClusterId, q.Set); r != nil {
		return refuse(r)
	}
	c, r := svc.readCommand(q.Command)
	if r != nil {
		return refuse(r)
	}
	if _, isImport := c.(state.Import); isImport && svc.isClosed() {
		return refuse(svc.closedRefusal()) // The source then keeps serving, because the chunk is never frozen.
	}
	if !notify.Take(svc.setCommands) {
		return refuse(status.Refusal(seqpb.RefusalCode_REFUSAL_BUSY, "%d commands of other sets are under way, which is the limit", setCommandsMax))
	}
	defer func() { <-svc.setCommands }()
	rep, err := svc.propose(ctx, c, q.Command)
	if r := svc.leader.RefusalOf(err); r != nil {
		return refuse(r)
	}
	if err != nil {
		return nil, err
	}
	if rep.Refusal == state.RefusedOldPart {
		rep = svc.confirmForgotten(c, rep)
	}
	if c, ok := c.(state.Import); ok && rep.Refusal == state.OK {
		svc.counts.Imported.Add(uint64(len(c.Records)))
	}
	return &seqpb.SetCommandReply{Outcome: codec.EncodeReply(nil, rep), CallersWaiting: svc.leader.Throttle().Busy()}, nil
}

// propose commits a command of a migration. It reuses the encoded bytes, because encoding thousands
// of records again is slow, and copies them, because the caller owns the buffer.
func (svc *Service) propose(ctx context.Context, c state.Command, encoded []byte) (state.Reply, error) {
	if _, addsRequests := c.(state.ImportRequests); addsRequests {
		if err := svc.leader.StampRequests(ctx); err != nil {
			return state.Reply{}, err
		}
	}
	return svc.group.ProposeEncoded(ctx, slices.Clone(encoded))
}

// readCommand decodes a command from another Set. It accepts only migration commands, store address
// updates, events, and the report that this Set's key ranges are stale.
func (svc *Service) readCommand(b []byte) (state.Command, *seqpb.Refusal) {
	if len(b) > raftnode.EntryMax {
		return nil, status.Invalid("a command of %d bytes, at most %d are allowed", len(b), raftnode.EntryMax)
	}
	c, err := codec.DecodeCommand(b)
	if err != nil {
		return nil, status.Invalid("%v", err)
	}
	switch c := c.(type) {
	case state.Close:
		if status.KindOfClosed(c.Reason) == status.ClosedStaleRanges && svc.HasDirectory() {
			return c, nil
		}
	case state.Freeze, state.Thaw, state.Seal, state.Drop, state.Import, state.Activate, state.Discard, state.EndMove, state.ImportRequests:
		return c, nil
	case state.UpdateSet, state.Note:
		return c, nil
	}
	return nil, status.Invalid("a %T is not a command of a move", c)
}

// PartState returns the state of a migration in this Set. It can wait until all AllocSvrs have
// stopped serving the migrating keys. If q.Local is set, any store may answer, and it describes
// only itself.
func (svc *Service) PartState(ctx context.Context, q *seqpb.PartStateRequest) (*seqpb.PartStateReply, error) {
	refuse := func(r *seqpb.Refusal) (*seqpb.PartStateReply, error) { return &seqpb.PartStateReply{Refusal: r}, nil }
	if q.Local {
		if r := svc.checkSet(q.ClusterId, q.Set); r != nil {
			return refuse(r)
		}
		return svc.self(), nil
	}
	if r := svc.leader.Linearizable(ctx); r != nil {
		return refuse(r)
	}
	if r := svc.checkSet(q.ClusterId, q.Set); r != nil {
		return refuse(r)
	}
	if !notify.Take(svc.setWaits) {
		return refuse(status.Refusal(seqpb.RefusalCode_REFUSAL_BUSY, "%d requests are waiting, which is the limit", setWaitsMax))
	}
	defer func() { <-svc.setWaits }()
	wctx, cancel := context.WithTimeout(ctx, min(time.Duration(q.WaitMs)*time.Millisecond, setWaitMax))
	defer cancel()
	for {
		changed := svc.changed.Wait()
		rep := &seqpb.PartStateReply{Version: state.MovesVersion, Store: svc.cfg.Self.ID}
		if q.Move == 0 {
			rep = svc.self()
		}
		if err := svc.group.Read(func(st *state.State) {
			partState(&st.Meta, sets.MoveID(q.Move), rep)
			if q.Move == 0 {
				rep.Unserved, rep.Closed = len(st.Meta.Sessions) == 0, st.Meta.Closed != ""
				rep.UnusedKeys = reportUnusedKeys(&st.Meta)
			}
		}); err != nil {
			return nil, err
		}
		if rep.Waiting == 0 || wctx.Err() != nil {
			return rep, nil
		}
		if svc.leader.Leading() == nil {
			return refuse(svc.leader.Refusal())
		}
		select {
		case <-changed:
		case <-wctx.Done():
		case <-svc.ctx.Done():
			return refuse(status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", raftnode.ErrStopping))
		}
	}
}

func (svc *Service) self() *seqpb.PartStateReply {
	free, reserve := svc.Disk()
	return &seqpb.PartStateReply{
		Version: state.MovesVersion, Store: svc.cfg.Self.ID, FreeBytes: free, ReserveBytes: reserve,
		ClusterVersion: svc.group.ClusterVersion(), MaxVersion: state.MaxVersion,
	}
}

func partState(m *state.Meta, id sets.MoveID, rep *seqpb.PartStateReply) {
	rep.Ended = id <= m.MovesEnded
	if o := m.Out[id]; o != nil {
		rep.Part, rep.Phase, rep.Waiting = uint32(o.Part), o.Phase.String(), uint32(len(o.Waiting))
	} else if in := m.In[id]; in != nil {
		rep.Part, rep.Phase = uint32(in.Part), in.Phase.String()
	}
}

// Verdict reports whether the directory has committed or aborted a migration chunk.
func (svc *Service) Verdict(ctx context.Context, q *seqpb.VerdictRequest) (*seqpb.VerdictReply, error) {
	if r := svc.leader.Linearizable(ctx); r != nil {
		return &seqpb.VerdictReply{Refusal: r}, nil
	}
	if r := svc.leader.CheckCluster(q.ClusterId); r != nil {
		return &seqpb.VerdictReply{Refusal: r}, nil
	}
	rep := &seqpb.VerdictReply{}
	err := svc.group.Read(func(st *state.State) {
		d := st.Meta.Directory
		if d == nil {
			rep.Refusal = status.Invalid("set %q does not have the directory", svc.cfg.Set)
			return
		}
		v := d.Verdict(sets.MoveID(q.Move), sets.Part(q.Part))
		rep.Verdict = v.String()
		if v == sets.VerdictCommitted || v == sets.VerdictOver {
			rep.Published = codec.EncodePublished(nil, &d.Published)
		}
	})
	return rep, err
}

// Export returns a page of records for a migration's target Set to import. The read is
// linearizable. The records are final once all AllocSvrs have stopped serving the migrating keys.
func (svc *Service) Export(ctx context.Context, q *seqpb.ExportRequest) (*seqpb.ExportReply, error) {
	refuse := func(r *seqpb.Refusal) (*seqpb.ExportReply, error) { return &seqpb.ExportReply{Refusal: r}, nil }
	r, after, err := exportRange(q)
	if err != nil {
		return nil, err
	}
	if r := svc.leader.Linearizable(ctx); r != nil {
		return refuse(r)
	}
	if r := svc.checkSet(q.ClusterId, q.Set); r != nil {
		return refuse(r)
	}
	if q.RequestIds {
		if !q.GeneratedApart { // The caller would drop the generated IDs.
			return refuse(status.Invalid("the first Set runs an older release: stop the whole cluster, and upgrade all nodes"))
		}
		return svc.exportRequests(r, q.RequestIdsFrom)
	}
	if q.CountOnly {
		return svc.countKeys(r, after)
	}
	limit := min(int(q.Limit), exportMax)
	limit = cmp.Or(limit, exportMax)
	rep, records, err := svc.export(ctx, r, after, limit)
	if err != nil || rep.Refusal != nil {
		return rep, err
	}
	rep.Checksum = codec.Digest(records)
	if !q.Digests {
		rep.Records = codec.EncodeRecords(nil, records)
		svc.counts.Exported.Add(uint64(rep.Count))
	}
	return rep, nil
}

func exportRange(q *seqpb.ExportRequest) (r sets.Range, after terms.Key, err error) {
	if r, err = sets.RangeOf(q.Range); err != nil {
		return r, after, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "an export without a valid range: %v", err)
	}
	if q.After != nil {
		if after, err = status.Key(q.After); err != nil {
			return r, after, err
		}
	}
	return r, after, nil
}

func (svc *Service) export(ctx context.Context, r sets.Range, after terms.Key, limit int) (*seqpb.ExportReply, []state.KeyedRecord, error) {
	page, err := svc.group.Scan(disk.Filter{Within: &r}, after, limit)
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return nil, nil, err
	}
	if page.Meta.Closed != "" {
		return &seqpb.ExportReply{Refusal: svc.closedRefusal()}, nil, nil
	}
	st := &state.State{Meta: page.Meta, Bugs: svc.cfg.Bugs}
	out := make([]state.KeyedRecord, 0, len(page.Records))
	for bytes := 0; len(out) < len(page.Records) && bytes <= exportBytesMax; {
		kr := &page.Records[len(out)]
		out = append(out, state.Effective(st, kr.Key, kr.Record, kr.Gaps))
		bytes += exportBytes(&out[len(out)-1])
	}
	if len(out) < len(page.Records) {
		page.Done, page.Next = false, out[len(out)-1].Key
	}
	rep := &seqpb.ExportReply{Count: uint32(len(out)), Done: page.Done}
	rep.Untouched, rep.ExemptSpaces = uint64(page.Meta.UntouchedUnlessExempt(r.Space)), exemptSpaces(&page.Meta)
	if !page.Done {
		rep.Last = status.KeyRef(page.Next)
	}
	return rep, out, nil
}

func (svc *Service) countKeys(r sets.Range, after terms.Key) (*seqpb.ExportReply, error) {
	page, err := svc.group.Scan(disk.Filter{Within: &r}, after, countMax)
	if err != nil {
		return nil, err
	}
	rep := &seqpb.ExportReply{Count: uint32(len(page.Records)), Done: page.Done}
	if !page.Done {
		rep.Last = status.KeyRef(page.Next)
	}
	return rep, nil
}

// exportBytes estimates the encoded size of a record in an Export reply or an Import command.
func exportBytes(e *state.KeyedRecord) int {
	const record, gap = 40, 24
	return record + gap*len(e.Gaps)
}

func commandText(c state.Command) string { return fmt.Sprintf("%T", c)[len("state."):] }
