package moves

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A Set that was recovered or rolled back to before a migration claims the migrated keys again,
// while their owner still serves them. Every Set therefore compares its own ranges with each map
// that the directory sends. If they disagree, the side that has lost data is closed:
//
//   - If the directory's history is whole, it is this Set.
//   - If the directory Set was recovered with this Set excluded, it is this Set too. The directory Set has served the
//     keys since, above a restore margin, so they would go back if they returned here.
//   - Otherwise the map's version went back or jumped, and it is the directory Set, whose data may not even
//     know this Set. This Set rejects the map and keeps serving.

// versionJump is a step in the map's version that only a data loss explains. The directory then skips
// twice as many (see state.Meta.SkipDirectoryVersions), less the changes that it lost.
const versionJump = 1 << 19

// errUnsettled reports a dispute in which this Set may be the side that has to close.
var errUnsettled = errors.New("a newer Set map gives some of this Set's keys to another Set, and the first Set's leader has not confirmed that")

// checkRanges compares this Set's ranges with the map p, which answers the poll q. It returns an
// error if the map must not be cached.
func (d *driver) checkRanges(q *seqpb.DirectoryRequest, p sets.Published) error {
	if keys, _ := d.disputed(p); keys == "" || d.svc.cfg.Bugs.TrustOwnRanges {
		return nil
	}
	// A lagging replica of the directory, or of this Set, can disagree too. Ask both leaders.
	again := *q
	again.WaitMs, again.Linearizable = 0, true
	rep, current, err := d.askDirectory(&again)
	if err == nil {
		err = d.svc.group.CatchUp(d.ctx)
	}
	if err != nil && p.Map.Version > q.WaitVersion {
		return fmt.Errorf("%w: %w", errUnsettled, err)
	}
	if err != nil {
		return err
	}
	p = current
	keys, cached := d.disputed(p)
	// A chunk that arrives during the request is missing from p. It also changes the cached map.
	if keys == "" || cached != q.WaitVersion {
		return errors.New("its answer was out of date")
	}
	if rep.Excluded || p.Map.Version >= cached && p.Map.Version-cached < versionJump {
		return d.closeSelf(status.StaleRanges(keys, "another Set"))
	}
	reason := status.StaleRanges(keys, "Set "+d.svc.cfg.Set)
	if _, err := d.svc.commandSet(d.ctx, d.svc.Home(), state.Close{Reason: reason}); err != nil {
		return fmt.Errorf("stop the directory Set, because %s: it could not be closed: %w", reason, err)
	}
	d.noteClosed(d.svc.Home(), reason)
	return fmt.Errorf("the directory Set is closed, because %s", reason)
}

func (d *driver) closeSelf(reason string) error {
	closed := false
	if err := d.svc.group.Read(func(st *state.State) { closed = st.Closed != "" }); err != nil || closed {
		return err
	}
	d.log.Error("the set is closed", zap.String("reason", reason))
	if _, err := d.svc.group.Propose(d.ctx, state.Close{Reason: reason}); err != nil {
		return err
	}
	d.noteClosed(d.svc.cfg.Set, reason)
	return nil
}

// noteClosed adds an entry to the audit log, once per term.
func (d *driver) noteClosed(set, reason string) {
	if !d.closedNoted {
		d.closedNoted = true
		d.svc.cfg.Events.Note(state.Event{Kind: "set closed", About: set, Detail: reason, Failed: true})
	}
}

// disputed describes the keys that this Set owns although the map p does not say so, or returns "" if
// there are none. It also returns the version of the cached map at that moment.
func (d *driver) disputed(p sets.Published) (keys string, cached uint64) {
	_ = d.svc.group.Read(func(st *state.State) { // a state machine failure is reported elsewhere
		cached = st.Published.Map.Version
		ranges := notInMap(&st.Meta, p)
		if len(ranges) > 0 {
			keys = ranges[0].In(st.Spaces())
		}
		if len(ranges) > 1 { // the length of a reason is limited
			keys += fmt.Sprintf(" and %d more ranges", len(ranges)-1)
		}
	})
	return keys, cached
}

// notInMap returns the Set's ranges that the map does not assign to it. It leaves out a sealed chunk,
// which the directory gives away before the Set drops it.
func notInMap(m *state.Meta, p sets.Published) []sets.Range {
	ranges := sets.Without(m.Ranges, p.Map.Owned(m.Genesis.Set)...)
	for _, chunk := range m.Out {
		if chunk.Phase == state.OutSealed {
			ranges = sets.Without(ranges, chunk.Range)
		}
	}
	return ranges
}
