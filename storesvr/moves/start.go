package moves

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/diskroom"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Start starts a migration, or only returns its plan in a dry run.
func (svc *Service) Start(ctx context.Context, q *seqpb.SetMoveRequest) (*seqpb.MoveStatus, error) {
	if q.MaxKeys > 0 && !q.DryRun {
		return nil, status.Invalidf("max_keys needs dry_run: start the move with the ranges that a dry run returns")
	}
	var ranges []sets.Range
	for _, r := range q.Ranges {
		one, err := sets.RangeOf(r)
		if err != nil {
			return nil, status.Invalidf("%v", err)
		}
		ranges = append(ranges, one)
	}
	var plan []sets.Range
	var wrong error
	var spaces []terms.Space
	if err := svc.group.Read(func(st *state.State) {
		spaces = st.Meta.Spaces()
		plan, wrong = st.Meta.Directory.PlanMove(q.From, q.To, ranges, spaces)
	}); err != nil {
		return nil, err
	}
	if wrong != nil {
		return nil, status.Invalidf("%s", sets.Text(wrong, spaces))
	}
	from, to, err := svc.checkOpen(ctx, q)
	if err != nil {
		return nil, err
	}
	// A dry run only warns, because seqctl set balance counts keys with dry runs to any target.
	warning, refused := checkUnusedKeys(q, from.UnusedKeys, to.UnusedKeys, plan, spaces)
	if refused && !q.DryRun {
		return nil, status.Invalidf("%s", warning)
	}
	total, err := svc.checkMove(ctx, q, plan, to)
	if err != nil {
		return nil, err
	}
	if q.MaxKeys > 0 {
		if plan, total, err = svc.firstKeys(ctx, q.From, plan, q.MaxKeys); err != nil {
			return nil, errNotCounted(err)
		}
	}
	if q.DryRun {
		var space terms.SpaceID // seqctl set balance tries one space at a time.
		if len(plan) > 0 {
			space = plan[0].Space
		}
		return &seqpb.MoveStatus{
			From: q.From, To: q.To, Ranges: sets.Texts(plan, spaces), State: "prepare", KeysTotal: total, Warning: warning,
			Parts: uint32((total + uint64(svc.cfg.PartKeys) - 1) / uint64(svc.cfg.PartKeys)),

			SourceUntouched: uint64(unusedStartIn(space, from.UnusedKeys).Untouched), SourceExemptSpaces: from.UnusedKeys.GetExemptSpaces(),
			TargetUntouched: uint64(unusedStartIn(space, to.UnusedKeys).Untouched), TargetExemptSpaces: to.UnusedKeys.GetExemptSpaces(),
		}, nil
	}
	rep, err := svc.leader.Decree(ctx, state.StartMove{From: q.From, To: q.To, Ranges: ranges, NowMS: time.Now().UnixMilli()})
	if err != nil {
		return nil, err
	}
	svc.log.Info("move started", zap.Uint64("move", uint64(rep.Move)), zap.String("from", q.From), zap.String("to", q.To))
	started, err := svc.statusOf(rep.Move)
	if err == nil {
		started.Warning = warning
	}
	return started, err
}

// moveCountMax limits the time spent counting keys before a migration starts. If the keys that it has not counted
// do not fit, the migration pauses.
const moveCountMax = time.Second

// checkOpen returns the answers of both Sets of a migration, which must be open and have a quorum.
func (svc *Service) checkOpen(ctx context.Context, q *seqpb.SetMoveRequest) (from, to *seqpb.PartStateReply, err error) {
	from, err = svc.CheckQuorum(ctx, q.From, svc.Addresses(q.From))
	if err != nil {
		return nil, nil, status.Invalidf("%v", err)
	}
	to, err = svc.CheckQuorum(ctx, q.To, svc.Addresses(q.To))
	if err != nil {
		return nil, nil, status.Invalidf("%v", err)
	}
	// A closed source may have stale counters, which the target would serve. A closed target serves nothing.
	if from.Closed || to.Closed {
		closed := q.To
		if from.Closed {
			closed = q.From
		}
		return nil, nil, status.Invalidf("set %q is closed, so no keys can move to or from it: seqctl status says why, and how to open it", closed)
	}
	return from, to, nil
}

// CheckOtherSets returns an error unless every other Set has a quorum and at least the given cluster
// version. Only the directory Set checks anything.
func (svc *Service) CheckOtherSets(ctx context.Context, version uint32) error {
	var names []string
	if err := svc.group.Read(func(st *state.State) {
		if st.Directory != nil {
			names = st.Published.Map.Sets
		}
	}); err != nil {
		return err
	}
	for _, set := range names {
		if set == svc.cfg.Set {
			continue
		}
		rep, err := svc.CheckQuorum(ctx, set, svc.Addresses(set))
		if err != nil {
			return err
		}
		if rep.ClusterVersion < version {
			return fmt.Errorf("set %q is still at cluster version %d", set, rep.ClusterVersion)
		}
	}
	return nil
}

// checkMove verifies that a migration between two open Sets can start. The target's reachable stores must have
// enough disk space for the keys. Counting the keys stops after moveCountMax,
// except in a dry run. With MaxKeys, it is left to the caller.
func (svc *Service) checkMove(ctx context.Context, q *seqpb.SetMoveRequest, plan []sets.Range, to *seqpb.PartStateReply) (keys uint64, err error) {
	if to.Unserved {
		return 0, status.Invalidf("set %q has no AllocSvr to serve the migrated keys: start one (allocsvr --config allocsvr.yaml)", q.To)
	}
	disks := disksOf(q.To, append(svc.askStores(ctx, q.To), to))
	roomKnown := slices.ContainsFunc(disks, func(d diskroom.Disk) bool { return d.Free > 0 })
	if q.MaxKeys > 0 || !q.DryRun && !roomKnown {
		return 0, nil
	}
	counting, cancel := ctx, context.CancelFunc(func() {})
	if !q.DryRun {
		counting, cancel = context.WithTimeout(ctx, moveCountMax)
	}
	defer cancel()
	keys, err = svc.countRanges(counting, q.From, plan)
	if err != nil && (q.DryRun || counting.Err() == nil || ctx.Err() != nil) {
		return 0, errNotCounted(err)
	}
	if err := diskroom.Check(disks, keys, diskroom.Migrated); err != nil {
		return 0, status.Invalidf("%v: free up space there, or move less", err)
	}
	return keys, nil
}

func errNotCounted(cause error) error {
	refusal := status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "the keys could not be counted: %v", cause)
	return &status.Refused{Refusal: refusal}
}

// checkLost verifies an operator's claim that a migration's target Set is lost. It fails if that
// Set still responds, or already owns the keys being transferred.
func (svc *Service) checkLost(ctx context.Context, id sets.MoveID) error {
	m, ok := svc.moveOf(id)
	switch {
	case !ok:
		return sets.RefuseUnknownMove(id)
	case m.PartState == sets.PartCommitted:
		return committed(&m)
	}
	if _, err := svc.askLeader(ctx, m.To, svc.Addresses(m.To)); err == nil {
		return fmt.Errorf("set %q answers, so it is not lost: move %d ends by itself once it is aborted", m.To, id)
	}
	return nil
}

func committed(m *sets.Move) error {
	return fmt.Errorf("move %d has given %s to set %q already, which alone knows its numbers: bring a majority of its stores back, or recover it", m.ID, m.PartRange, m.To)
}

// endWithoutTarget ends an aborted migration whose target Set is lost. This is safe because the
// target never owned the keys being transferred. If the target comes back, the directory tells it
// to discard its copy.
func (svc *Service) endWithoutTarget(ctx context.Context, id sets.MoveID) error {
	m, ok := svc.moveOf(id)
	if !ok || m.Over() {
		return nil
	}
	if m.PartState != sets.PartAborted {
		return status.Invalidf("%v", committed(&m))
	}
	rep, err := svc.commandSet(ctx, m.From, state.Thaw{Move: id, Part: m.Part, Forced: true})
	if err != nil {
		return &status.Refused{Refusal: status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "set %q has not thawed the range: %v", m.From, err)}
	}
	if rep.Refusal != state.OK {
		return status.Invalidf("set %q does not thaw the range: %v", m.From, rep.Refusal)
	}
	if _, err := svc.leader.Decree(ctx, state.EndPart{Move: id, Part: m.Part, NowMS: time.Now().UnixMilli()}); err != nil {
		return err
	}
	svc.log.Warn("migration ended without its target, which an operator declared lost", zap.Uint64("move", uint64(id)), zap.String("to", m.To))
	return nil
}

// Abort ends a migration early. Chunks that are already committed stay with the target Set. If
// targetLost is set, Abort does not wait for the target's acknowledgement.
func (svc *Service) Abort(ctx context.Context, id sets.MoveID, targetLost bool) (*seqpb.MoveStatus, error) {
	if targetLost {
		if err := svc.checkLost(ctx, id); err != nil {
			return nil, status.Invalidf("%v", err)
		}
	}
	_, err := svc.leader.Decree(ctx, state.AbortMove{Move: id, Reason: "an operator wanted it", NowMS: time.Now().UnixMilli()})
	if err == nil && targetLost {
		err = svc.endWithoutTarget(ctx, id)
	}
	if err != nil {
		return nil, err
	}
	return svc.statusOf(id)
}
