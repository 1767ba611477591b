package moves

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/diskroom"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// moverPause is the delay after a failed migration step. It doubles up to moverPauseMax.
	moverPause    = 100 * time.Millisecond
	moverPauseMax = 3 * time.Second
	homeEvery     = 500 * time.Millisecond
)

// driveMoves runs on the directory Set's leader, and starts a goroutine to coordinate each running
// migration. All progress is stored in the directory or can be fetched again, so a new leader can
// continue the migrations.
func (d *driver) driveMoves() {
	var movers sync.WaitGroup
	defer movers.Wait()
	movers.Go(d.housekeeping)
	defer d.svc.driven.Clear()
	for d.ctx.Err() == nil {
		changed := d.svc.changed.Wait()
		var running []sets.Move
		_ = d.svc.group.Read(func(st *state.State) { running = st.Directory.Running() })
		for _, m := range running {
			if _, already := d.svc.driven.Load(m.ID); already {
				continue
			}
			v := &mover{svc: d.svc, ctx: d.ctx, id: m.ID, from: m.From, to: m.To, prog: &progress{phase: "prepare", began: time.Now()},
				log: d.log.With(zap.Uint64("move", uint64(m.ID)), zap.String("from", m.From), zap.String("to", m.To))}
			v.room = diskBudget{set: m.To, bytesPerKey: diskroom.Migrated}
			d.svc.driven.Store(m.ID, v.prog)
			movers.Go(v.run)
		}
		select {
		case <-d.ctx.Done():
		case <-changed:
		}
	}
}

// housekeeping periodically publishes this Set's store addresses, and tells all Sets to forget
// finished migrations.
func (d *driver) housekeeping() {
	ended := map[string]sets.MoveID{}
	for notify.Pause(d.ctx, homeEvery) {
		d.publishStores(d.svc.group.ClusterVersion())
		d.endMoves(ended)
	}
}

func (d *driver) endMoves(ended map[string]sets.MoveID) {
	var through sets.MoveID
	var names []string
	_ = d.svc.group.Read(func(st *state.State) {
		if d := st.Meta.Directory; d != nil {
			through, names = d.EndedThrough(), d.Map.Sets
		}
	})
	for _, set := range names {
		if ended[set] >= through {
			continue
		}
		rep, err := d.svc.commandSet(d.ctx, set, state.EndMove{Move: through})
		if err == nil && rep.Refusal == state.OK {
			ended[set] = through
		}
	}
}

// mover coordinates one migration, chunk by chunk. Every step is idempotent, and no step starts
// before its prerequisites are committed.
type mover struct {
	svc      *Service
	ctx      context.Context
	log      *zap.Logger
	id       sets.MoveID
	from, to string
	prog     *progress

	// throttle paces the copying of records. It gives way to the callers of both Sets.
	throttle admission.Throttle
	room     diskBudget

	// setsChecked is set once checkSets has passed.
	setsChecked bool

	cur *chunkCopy
	// maybeSealed is set if the source Set may be blocking writes until it learns the chunk's
	// outcome.
	maybeSealed bool
	// frozenAt is when this coordinator stopped writes to the current migration chunk, or zero if
	// it did not.
	frozenAt time.Time
	// lastActivation is how long the target Set took to start serving the previous migration chunk.
	// It is used to estimate the current chunk's downtime.
	lastActivation time.Duration
}

func (v *mover) run() {
	v.log.Info("coordinating migration")
	defer notify.Background(v.ctx, v.count)()
	v.maybeSealed = true
	pauses := 0
	var failing time.Time
	for v.ctx.Err() == nil {
		m, ok := v.move()
		if !ok || m.Over() {
			v.svc.driven.Delete(v.id)
			v.svc.cfg.Events.Note(state.Event{
				Kind: "move " + m.State.String(), About: fmt.Sprintf("%d, %s to %s", m.ID, m.From, m.To), Detail: validReason(m.Reason), Failed: m.State == sets.MoveAborted,
			})
			v.log.Info("move is over", zap.Stringer("state", m.State), zap.Uint64("keys", m.Keys), zap.Uint32("parts", m.Parts))
			return
		}
		retry, err := v.step(&m)
		if err == nil && !retry {
			pauses, failing = 0, time.Time{}
			continue
		}
		if v.ctx.Err() != nil {
			return
		}
		if failing.IsZero() {
			failing = time.Now()
		}
		if err != nil && m.PartState == sets.PartOpen && v.maybeSealed && time.Since(failing) > v.svc.cfg.FreezeTimeout {
			err = v.abort(m.Part, err)
		}
		if err != nil && v.prog.failed(err) {
			v.log.Warn("migration is not making progress", zap.Error(err))
		}
		if !v.pause(backoff.Policy{First: moverPause, Longest: moverPauseMax}.Delay(pauses)) {
			return
		}
		pauses++
	}
}

func (v *mover) count(ctx context.Context) {
	m, ok := v.move()
	if !ok {
		return
	}
	v.prog.note(func(p *progress) { p.first = m.Keys })
	if left, err := v.svc.countRanges(ctx, v.from, m.Left()); err == nil {
		v.prog.note(func(p *progress) { p.total = m.Keys + left })
	}
}

// pause waits for the given time, or until the migration's state changes. It returns false on
// shutdown.
func (v *mover) pause(d time.Duration) bool {
	before, _ := v.move()
	ctx, cancel := context.WithTimeout(v.ctx, d)
	defer cancel()
	v.svc.changed.Until(ctx.Done(), func() bool {
		m, _ := v.move()
		return m.State != before.State
	})
	return v.ctx.Err() == nil
}

func (v *mover) move() (m sets.Move, ok bool) { return v.svc.moveOf(v.id) }

// step performs the migration's next step. It returns true if the caller should back off even
// though there was no error.
func (v *mover) step(m *sets.Move) (retry bool, err error) {
	// A chunk whose outcome is decided is completed in any case, because its keys are frozen until then.
	if m.PartState == sets.PartNone || m.PartState == sets.PartOpen {
		if err := v.checkSets(); err != nil {
			return false, err
		}
	}
	switch m.PartState {
	case sets.PartNone:
		return false, v.open(m)
	case sets.PartOpen:
		return false, v.driveToCommit(m)
	case sets.PartCommitted:
		return false, v.finish(m)
	case sets.PartAborted:
		return true, v.undo(m)
	}
	return false, nil
}

// checkSets keeps a migration that an older release began from continuing until both Sets are upgraded.
// A cluster version never falls, so one check is enough.
func (v *mover) checkSets() error {
	if v.setsChecked {
		return nil
	}
	for _, set := range []string{v.from, v.to} {
		if _, err := v.svc.CheckQuorum(v.ctx, set, v.svc.Addresses(set)); err != nil {
			return err
		}
	}
	v.setsChecked = true
	return nil
}

func (v *mover) open(m *sets.Move) error {
	v.prog.state("copying")
	s, err := v.copySlice(m.Left()[0], v.svc.cfg.PartKeys)
	if err != nil {
		return err
	}
	// No keys are frozen between two chunks, so the migration can wait here for any time.
	if err := v.room.take(v.ctx, v.svc, len(s.records)); err != nil {
		return err
	}
	s.part = m.Part + 1
	v.cur, v.maybeSealed = s, false
	return v.commitInDirectory(state.OpenPart{Move: v.id, Part: s.part, Range: s.r})
}

func (v *mover) driveToCommit(m *sets.Move) error {
	s, err := v.copyOf(m)
	if err != nil {
		return err
	}
	v.prog.state("copying")
	if !s.imported {
		if err := v.importAll(&v.throttle, s, s.records, true); err != nil {
			return v.orAbort(s, err)
		}
		if err := v.copyRequests(s); err != nil {
			return v.orAbort(s, err)
		}
		s.imported = true
	}
	v.prog.state("frozen")
	if v.frozenAt.IsZero() {
		v.frozenAt = time.Now()
	}
	v.maybeSealed = true
	err = v.command(v.from, state.Freeze{Move: v.id, Part: s.part, Range: s.r, To: v.to})
	if err != nil {
		return v.orAbort(s, err)
	}
	if err := v.awaitReleased(s); err != nil {
		return v.orAbort(s, err)
	}
	// The keys can no longer change, so these two steps can safely run in parallel.
	err = both(
		func() error { return v.seal(s) },
		func() error { return v.syncAndCompare(s) },
	)
	if err != nil {
		return v.orAbort(s, err)
	}
	frozen := time.Since(v.frozenAt) + v.lastActivation
	return v.commitInDirectory(state.CommitPart{
		Move: v.id, Part: s.part, Keys: s.keys, Checksum: s.checksum,
		FrozenUS: uint32(min(frozen.Microseconds(), 1<<32-1)),
	})
}

func (v *mover) seal(s *chunkCopy) error {
	if v.svc.cfg.Bugs.SkipSeal {
		return nil
	}
	err := v.command(v.from, state.Seal{Move: v.id, Part: s.part})
	if err == nil {
		v.prog.state("sealed")
	}
	return err
}

// finish tells both Sets that the migration chunk was committed, and then marks it as done in the
// directory.
func (v *mover) finish(m *sets.Move) error {
	v.prog.state("committed")
	began := time.Now()
	var p sets.Published
	_ = v.svc.group.Read(func(st *state.State) { p = st.Meta.Published })
	err := both(
		func() error { return v.command(v.to, state.Activate{Move: v.id, Part: m.Part, Published: p}) },
		func() error { return v.command(v.from, state.Drop{Move: v.id, Part: m.Part, Published: p}) },
	)
	if err != nil {
		return err
	}
	v.lastActivation = time.Since(began)
	if !v.frozenAt.IsZero() {
		frozen := time.Since(v.frozenAt)
		v.svc.counts.Frozen.Observe(frozen.Seconds())
		if v.cur != nil {
			v.log.Debug("part moved", zap.Uint32("part", uint32(m.Part)), zap.Uint64("keys", v.cur.keys), zap.Duration("frozen", frozen))
		}
	}
	v.svc.counts.Parts.Add(1)
	v.frozenAt, v.cur, v.maybeSealed = time.Time{}, nil, false
	v.prog.note(func(p *progress) { p.reason = "" })
	return v.commitInDirectory(state.EndPart{Move: v.id, Part: m.Part, NowMS: time.Now().UnixMilli()})
}

// undo tells both Sets that the migration chunk was aborted, and then marks it as done in the
// directory.
func (v *mover) undo(m *sets.Move) error {
	if m.State == sets.MoveAborting {
		v.prog.state("aborting")
	}
	v.frozenAt, v.cur, v.maybeSealed = time.Time{}, nil, false
	err := both(
		func() error { return v.command(v.from, state.Thaw{Move: v.id, Part: m.Part, Forced: true}) },
		func() error { return v.command(v.to, state.Discard{Move: v.id, Part: m.Part}) },
	)
	if err != nil {
		return err
	}
	v.svc.counts.PartsAborted.Add(1)
	return v.commitInDirectory(state.EndPart{Move: v.id, Part: m.Part, NowMS: time.Now().UnixMilli()})
}

func (svc *Service) moveOf(id sets.MoveID) (m sets.Move, ok bool) {
	_ = svc.group.Read(func(st *state.State) {
		if d := st.Meta.Directory; d != nil {
			m, ok = d.Move(id)
		}
	})
	return m, ok
}

func both(a, b func() error) error {
	c := make(chan error, 1)
	go func() { c <- a() }()
	err := b()
	if other := <-c; err == nil {
		err = other
	}
	return err
}

type refusedError struct {
	set     string
	command string
	refusal state.Refusal
	detail  string
}

func (e *refusedError) Error() string {
	text := "set \"" + e.set + "\" refused " + e.command + ": " + e.refusal.String()
	if e.detail != "" {
		text += ": " + e.detail
	}
	return text
}

func (v *mover) at(step string) {
	if f := v.svc.cfg.AtStep; f != nil {
		f(step)
	}
}

func (v *mover) command(set string, c state.Command) error {
	v.at(commandText(c))
	rep, busy, err := v.svc.commandBusySet(v.ctx, set, c)
	if busy {
		v.throttle.NoteCallers()
	}
	if err == nil && rep.Refusal != state.OK {
		err = &refusedError{set, commandText(c), rep.Refusal, rep.Detail}
	}
	return err
}

func (v *mover) commitInDirectory(c state.Command) error {
	v.at(commandText(c))
	rep, err := v.svc.group.Propose(v.ctx, c)
	if err == nil && rep.Refusal != state.OK {
		err = &refusedError{v.svc.cfg.Set, commandText(c), rep.Refusal, rep.Detail}
	}
	return err
}

// orAbort aborts the migration chunk if the error is permanent. It returns any other error, so that
// the step is retried.
func (v *mover) orAbort(s *chunkCopy, err error) error {
	if !isPermanent(err) {
		return err
	}
	return v.abort(s.part, err)
}

// abort records in the directory that the migration chunk is aborted, so the source Set may serve
// its keys again.
func (v *mover) abort(p sets.Part, why error) error {
	v.log.Warn("migration chunk aborted", zap.Uint32("part", uint32(p)), zap.Error(why))
	v.prog.failed(why)
	return v.commitInDirectory(state.AbortPart{Move: v.id, Part: p, Reason: validReason(why.Error())})
}

// validReason makes an abort reason valid UTF-8, as Protobuf requires, and limits it to
// sets.ReasonBytesMax bytes. Even a stored reason may be invalid, because the state machine
// truncates by bytes. Changing the state machine would make old and new replicas diverge.
func validReason(reason string) string {
	reason = strings.ToValidUTF8(reason, "?")
	return strings.ToValidUTF8(reason[:min(len(reason), sets.ReasonBytesMax)], "")
}

func isPermanent(err error) bool {
	if refused, ok := errors.AsType[*refusedError](err); ok {
		return slices.Contains([]state.Refusal{state.RefusedThawed, state.RefusedRange, state.RefusedInvalid, state.RefusedOldPart}, refused.refusal)
	}
	return errors.Is(err, errDiffers)
}
