package moves

import (
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	commandTimeout = 3 * time.Second
	// verdictAfter is how long a Set waits for the coordinator to finish a migration chunk. After
	// that the coordinator may have failed, so the Set asks the directory whether the chunk was
	// committed or aborted.
	verdictAfter = 500 * time.Millisecond
	stepMin      = time.Millisecond
)

type partID struct {
	move  sets.MoveID
	part  sets.Part
	phase string
}

// pendingChunk is a migration chunk of this Set that is waiting for the coordinator's next step.
type pendingChunk struct {
	partID
	// frozen is set if writes to the chunk are paused, but this Set may still resume them on its
	// own. source is set if the keys are leaving this Set.
	frozen, source bool
}

// resolveParts recovers stalled migration chunks after a timeout. If this Set may still abort a
// chunk on its own, it resumes serving the keys. Otherwise it asks the directory whether to commit
// or abort. A new leader restarts the timers.
func (d *driver) resolveParts() {
	due := map[partID]time.Time{}
	for d.ctx.Err() == nil {
		changed := d.svc.changed.Wait()
		next := time.Hour
		now, still := time.Now(), map[partID]time.Time{}
		for _, s := range d.pendingChunks() {
			at, known := due[s.partID]
			if !known {
				at = now.Add(d.timeout(s))
			}
			if !at.After(now) {
				d.resolve(s)
				at = time.Now().Add(verdictAfter)
			}
			still[s.partID] = at
			next = min(next, max(time.Until(at), stepMin))
		}
		due = still
		select {
		case <-d.ctx.Done():
		case <-changed:
		case <-time.After(next):
		}
	}
}

func (d *driver) timeout(s pendingChunk) time.Duration {
	if s.frozen {
		return d.svc.cfg.FreezeTimeout
	}
	return verdictAfter
}

func (d *driver) pendingChunks() (out []pendingChunk) {
	_ = d.svc.group.Read(func(st *state.State) {
		for _, id := range slices.Sorted(maps.Keys(st.Meta.Out)) {
			o := st.Meta.Out[id]
			if o.Phase == state.OutFrozen || o.Phase == state.OutSealed {
				frozen := o.Phase == state.OutFrozen || d.svc.cfg.Bugs.ThawSealed
				out = append(out, pendingChunk{partID{id, o.Part, o.Phase.String()}, frozen, true})
			}
		}
		for _, id := range slices.Sorted(maps.Keys(st.Meta.In)) {
			if in := st.Meta.In[id]; in.Phase == state.InImporting {
				out = append(out, pendingChunk{partID{id, in.Part, in.Phase.String()}, false, false})
			}
		}
	})
	return out
}

func (d *driver) resolve(s pendingChunk) {
	log := d.log.With(zap.Uint64("move", uint64(s.move)), zap.Uint32("part", uint32(s.part)))
	var c state.Command
	if s.frozen {
		log.Warn("the range was frozen for too long and is served here again")
		c = state.Thaw{Move: s.move, Part: s.part}
	} else {
		v, p, err := d.verdict(s.move, s.part)
		if err != nil {
			log.Warn("migration chunk is waiting for the directory's commit/abort decision", zap.String("phase", s.phase), zap.Error(err))
			return
		}
		if s.source && v == sets.VerdictOver.String() {
			if err := d.reclaimSealed(s, p); err != nil && d.ctx.Err() == nil {
				log.Warn("migration chunk could not be taken back", zap.Error(err))
			}
			return
		}
		if c = verdictCommand(s, v, p); c == nil {
			return
		}
		if v == sets.VerdictOver.String() && !d.installMap(p) {
			return
		}
		log.Info("migration chunk ended by the directory's decision", zap.String("verdict", v), zap.String("phase", s.phase))
	}
	rep, err := d.svc.group.Propose(d.ctx, c)
	if err != nil && d.ctx.Err() == nil || rep.Refusal != state.OK {
		log.Warn("migration chunk could not be completed", zap.String("command", commandText(c)), zap.Stringer("refusal", rep.Refusal), zap.Error(err))
	}
}

// verdictCommand returns the command that carries out the directory's commit or abort decision in
// this Set, or nil if there is nothing to do yet.
func verdictCommand(s pendingChunk, v string, p sets.Published) state.Command {
	switch v {
	case sets.VerdictCommitted.String():
		if s.source {
			return state.Drop{Move: s.move, Part: s.part, Published: p}
		}
		return state.Activate{Move: s.move, Part: s.part, Published: p}
	case sets.VerdictAborted.String():
		if s.source {
			return state.Thaw{Move: s.move, Part: s.part, Forced: true}
		}
		return state.Discard{Move: s.move, Part: s.part}
	case sets.VerdictOver.String():
		// The coordinator has already finished with this chunk. Any copy that the target Set has
		// not started to serve is a leftover, so discard it.
		if !s.source {
			return state.Discard{Move: s.move, Part: s.part}
		}
	}
	return nil
}

// installMap stores the directory's Set map in this Set unless it has a newer one, and reports
// success.
func (d *driver) installMap(p sets.Published) bool {
	if d.svc.HasDirectory() {
		return true
	}
	rep, err := d.svc.group.Propose(d.ctx, state.PutMap{Published: p})
	if err != nil && d.ctx.Err() == nil || rep.Refusal != state.OK {
		d.log.Warn("could not commit the directory's set map", zap.Stringer("refusal", rep.Refusal), zap.Error(err))
	}
	return err == nil && rep.Refusal == state.OK
}

func (d *driver) verdict(move sets.MoveID, part sets.Part) (v string, p sets.Published, err error) {
	svc := d.svc
	q := &seqpb.VerdictRequest{ClusterId: svc.clusterID(), Move: uint64(move), Part: uint32(part)}
	rep, err := askSet(d.ctx, svc, svc.Home(), setCallTimeout, Conn.Verdict, q)
	if err != nil {
		return "", p, err
	}
	if len(rep.Published) > 0 {
		p, err = codec.DecodePublished(rep.Published)
	}
	return rep.Verdict, p, err
}
