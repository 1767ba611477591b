package leader

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// balanceEvery is the longest interval between the leader's checks of the load balance.
	balanceEvery = time.Second
	// retryPause is the delay after a proposal fails while this node is still the leader.
	retryPause = 50 * time.Millisecond
	// stepMin is the leader's minimum sleep while it waits for a lease to expire.
	stepMin = time.Millisecond
)

// term holds the leader's in-memory state for one Raft term, such as lease deadlines and section
// handovers in progress. None of this state is replicated.
type term struct {
	l         *Leader
	log       *zap.Logger
	ctx       context.Context
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	number    uint64
	bootstrap Bootstrap
	duties    []Duty
	ready     atomic.Bool
	// hearing is set during awaitEvidence.
	hearing atomic.Bool
	// waits says why prepare waits for the backups. It is nil otherwise.
	waits atomic.Pointer[string]
	wake  chan struct{}
	// directivesChanged is signaled when the section assignments to send to AllocSvrs may have
	// changed.
	directivesChanged *notify.Signal

	mu       sync.Mutex
	book     *lease.Book
	liveness *liveness
	flaps    placement.Flaps
	// doomed holds the sessions that the leader has decided to expire. Their heartbeats are no
	// longer acknowledged.
	doomed  map[lease.Session]bool
	streams map[terms.SessionID]*stream
	// failedProbes records, by node name, which nodes failed their reachability probes.
	failedProbes map[string]bool
	// greeting holds the names of the AllocSvrs that are in the middle of connecting.
	greeting map[string]bool
	// adopted holds each session's highest incarnation in which the AllocSvr may have served
	// requests. State saved in a lower incarnation is too old to resume the session.
	adopted map[terms.SessionID]terms.Incarnation
	// restarts holds the sessions that were claimed recently.
	restarts map[terms.SessionID]restarts
	// beats holds the sequence number of each session's latest heartbeat.
	beats     map[terms.SessionID]uint64
	loads     map[terms.SessionID]*load
	moves     map[terms.Section]move
	movedAt   map[terms.Section]time.Duration
	movedLoad map[terms.Section]sectionLoad
	// balancing is set during an automatic rebalance, and force during a manual one. unevenSince is
	// when the AllocSvrs' load became unbalanced, or 0 if it is balanced.
	balancing, force bool
	unevenSince      time.Duration
	// silentStores holds the stores that the event log lists as unresponsive. Only the goroutine
	// that makes the leader's decisions uses it.
	silentStores map[string]bool
	// goneSince holds when that goroutine first saw that a member of a pool was gone.
	goneSince   map[string]time.Duration
	lastDecided time.Duration
	// directives is a counter that numbers the section assignment messages sent to AllocSvrs.
	directives uint64
	// minVersion is the lowest cluster version that a connecting AllocSvr must support.
	minVersion uint32
	// releaseUntil is when the leader resumes assigning sections after a call to ReleaseAll. The
	// released flag is set once all AllocSvrs have given up their sections.
	releaseUntil time.Duration
	released     bool
	// returnBy is the deadline for AllocSvrs to reconnect after a restart and regain their
	// sections. It is 0 if no session existed when this node became the leader.
	returnBy time.Duration
	// admitFrom is when the leader begins to accept AllocSvrs; see waitAfterRecovery. It is constant once
	// the term is ready.
	admitFrom time.Duration
	// uncleanSince holds when the settler first saw each unclean epoch.
	uncleanSince map[uncleanEpoch]time.Duration
	// age has its own lock.
	age ageClock
}

func (l *Leader) beginTerm(bootstrap Bootstrap, duties []Duty) *term {
	t := &term{
		l: l, number: l.group.Status().Term, bootstrap: bootstrap, duties: duties,
		wake: make(chan struct{}, 1), directivesChanged: notify.NewSignal(),
		book:     lease.NewBook(l.cfg.LeaseTTL, lease.Margin(l.cfg.LeaseTTL)),
		liveness: newLiveness(heartbeatOf(l.cfg.LeaseTTL)),
		doomed:   map[lease.Session]bool{},
		streams:  map[terms.SessionID]*stream{},
		greeting: map[string]bool{},
		adopted:  map[terms.SessionID]terms.Incarnation{},
		restarts: map[terms.SessionID]restarts{},
		beats:    map[terms.SessionID]uint64{},
		loads:    map[terms.SessionID]*load{},
		moves:    map[terms.Section]move{},
		movedAt:  map[terms.Section]time.Duration{},

		movedLoad: map[terms.Section]sectionLoad{}, silentStores: map[string]bool{}, failedProbes: map[string]bool{},
		uncleanSince: map[uncleanEpoch]time.Duration{}, goneSince: map[string]time.Duration{},
	}
	t.log = l.log.With(zap.Uint64("term", t.number))
	t.book.Bugs.SkipLeaderWait = l.cfg.Bugs.SkipLeaderWait
	// Section assignment messages are numbered. The Raft term forms the high bits, so that the
	// numbers keep increasing across leader changes.
	t.directives = t.number << 32
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.wg.Go(t.run)
	return t
}

func (t *term) end() {
	t.ready.Store(false)
	t.cancel()
	t.wg.Wait()
	t.log.Info("leadership ended")
}

// confirm returns nil if this term was the newest one with a leader at some moment after the call
// began. Reads and lease renewals both rest on it. A later term of the same node does not count,
// because another leader may have committed entries or granted leases in between.
func (t *term) confirm(ctx context.Context) error {
	if err := t.l.group.Verify(ctx); err != nil {
		return err
	}
	if t.ctx.Err() != nil || t.l.group.Status().Term != t.number {
		return raftnode.ErrNotLeader
	}
	return nil
}

func (t *term) poke() {
	notify.Ring(t.wake)
}

func (t *term) run() {
	for !t.prepare() {
		if !notify.Pause(t.ctx, retryPause) {
			return
		}
	}
	t.mu.Lock()
	// Start a full lease timer for every session. Any lease that an earlier leader granted started
	// before now, so it expires before the new timer does.
	_ = t.l.group.Read(func(st *state.State) {
		t.updateLeaseLength(&st.Meta)
		if len(st.Meta.Sessions) > 0 {
			t.returnBy = t.l.cfg.Clock.Now() + returnWait
		}
		if wait := waitAfterRecovery(&st.Meta); wait > 0 {
			t.admitFrom = t.l.cfg.Clock.Now() + wait
		}
	})
	t.book.Lead(t.l.cfg.Clock.Now())
	t.mu.Unlock()
	t.l.contacted.Store(int64(t.l.cfg.Clock.Now()))
	t.ready.Store(true)
	t.log.Info("leading")
	t.l.cfg.Events.Note(state.Event{Kind: "leader elected", About: t.l.cfg.Self.ID, Detail: fmt.Sprintf("term %d", t.number)})
	t.l.changed.Give()
	t.wg.Go(settler{t}.run)
	t.wg.Go(settler{t}.finishSwitches)
	for _, duty := range t.duties {
		t.wg.Go(func() { duty(t.ctx, t.log) })
	}
	for t.ctx.Err() == nil {
		changed := t.l.changed.Wait()
		next := t.step()
		select {
		case <-t.ctx.Done():
		case <-changed:
		case <-t.wake:
		case <-time.After(next):
		}
	}
}

// step makes and carries out one decision. It returns the delay until the next step.
func (t *term) step() time.Duration {
	t.endStreams()
	t.watchStores()
	if err := t.settleLease(); err != nil && t.ctx.Err() == nil {
		t.log.Warn("the lease duration change is not complete", zap.Error(err))
		return retryPause
	}
	d, next, err := t.decide()
	if err == nil {
		err = t.carryOut(&d)
	}
	if err == nil {
		err = t.forgetMembers()
	}
	if err != nil {
		if t.ctx.Err() == nil {
			t.log.Warn("leader's decision could not be carried out", zap.Error(err))
		}
		return retryPause
	}
	return next
}

func (t *term) decide() (d decision, next time.Duration, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.l.cfg.Clock.Now()
	if held := now - t.lastDecided; t.lastDecided != 0 && held > balanceEvery+t.l.cfg.LeaseTTL/2 {
		// The leader was suspended or its clock jumped, so it may have missed heartbeats. Restart
		// the lease timers, which is safe because it only delays expiry.
		t.log.Warn("the leader was stalled and restarts all lease timers", zap.Duration("held_up", held))
		t.book.Lead(now)
		t.liveness.reset(now)
	}
	t.lastDecided = now
	next = balanceEvery
	err = t.l.group.Read(func(st *state.State) {
		t.updateLeaseLength(&st.Meta)
		live := leaseSessions(&st.Meta)
		// An AllocSvr that is in the middle of reconnecting keeps its session, even if its lease
		// ran out.
		live = slices.DeleteFunc(live, func(s lease.Session) bool { return t.greeting[st.Meta.Sessions[s.ID].Node] })
		s := t.situation(&st.Meta, now)
		s.expired = t.book.Expired(now, live)
		s.balancing, s.force = t.balancing, t.force
		if t.unevenSince != 0 {
			s.unevenFor = now - t.unevenSince
		}
		if s.releasing {
			s.dropStaleReleases()
		}
		d = decide(s)
		t.released = s.releasing && s.allReleased()
		if s.releasing || s.awaitsPreviousOwners() {
			next = retryPause
		} else if at, ok := t.book.Next(live); ok {
			next = min(next, max(at-now, stepMin))
		}
		if d.awaitsLoads {
			next = min(next, retryPause)
		}
		for i := range d.revoke {
			d.revoke[i].permit = permitOf(&st.Meta, &d.revoke[i])
		}
		for _, m := range d.over {
			delete(t.moves, m.section)
			if m.to != 0 && st.Meta.Sections[m.section].Owner == m.to {
				t.movedAt[m.section] = now
				if l := t.loads[m.from]; l != nil {
					t.movedLoad[m.section] = l.sections[m.section]
				}
			}
		}
		for _, e := range d.expire {
			t.doomed[lease.Session{ID: e.Session, Incarnation: e.Incarnation}] = true
			if ses := st.Meta.Sessions[e.Session]; ses != nil {
				t.flaps.Lost(ses.Node, now)
			}
		}
	})
	if err != nil {
		return d, next, err
	}
	for _, m := range d.revoke {
		t.moves[m.section] = m
	}
	for _, m := range t.moves {
		// Wake up when a section's planned next owner becomes unresponsive, so that another can be
		// chosen.
		if at := t.liveness.silentAt(m.to); at > now {
			next = min(next, max(at-now, stepMin))
		}
	}
	switch {
	case !d.uneven:
		t.unevenSince = 0
	case t.unevenSince == 0:
		t.unevenSince = now
	}
	t.balancing = d.balancing
	t.force = t.force && !d.forceDone
	return d, next, nil
}

// The caller must hold t.mu.
func (t *term) situation(m *state.Meta, now time.Duration) *situation {
	attached, reaches := map[terms.SessionID]bool{}, map[terms.SessionID]reach{}
	for id, st := range t.streams {
		attached[id], reaches[id] = true, st.reach
	}
	return &situation{
		reach: reaches,
		now:   now, meta: m, attached: attached, loads: t.loads, moves: t.moves, movedAt: t.movedAt, movedLoad: t.movedLoad,
		silent:  func(id terms.SessionID) bool { return t.liveness.silent(id, now) },
		holdOff: func(node string) bool { return t.flaps.HoldOff(node, now) },
		limits:  t.l.cfg.Placement, callersWait: t.l.throttle.Busy(),
		releasing: now < t.releaseUntil, returnBy: t.returnBy,
	}
}

func (t *term) carryOut(d *decision) error {
	if len(d.revoke) > 0 {
		t.directivesChanged.Give()
	}
	for _, e := range d.expire {
		t.log.Warn("lease ran out", zap.Uint64("session", uint64(e.Session)))
		var end state.Command
		var event *state.Event
		if err := t.l.group.Read(func(st *state.State) { end, event = endOf(&st.Meta, e) }); err != nil {
			return err
		}
		rep, err := t.l.group.Propose(t.ctx, end)
		if err != nil {
			return err
		}
		if rep.Refusal == state.OK {
			if event != nil {
				t.l.cfg.Events.Note(*event)
			}
			t.endSession(e.Session, expired(e.Session))
		}
	}
	for _, v := range d.leave {
		var node string
		_ = t.l.group.Read(func(st *state.State) { node = nodeOf(&st.Meta, v.Session) }) // After a failure, the proposal fails too.
		rep, err := t.l.group.Propose(t.ctx, v)
		if err != nil {
			return err
		}
		if rep.Refusal == state.OK {
			t.log.Info("session left", zap.Uint64("session", uint64(v.Session)))
			t.l.cfg.Events.Note(state.Event{Kind: "node left", About: node})
			t.mu.Lock()
			delete(t.failedProbes, node)
			t.mu.Unlock()
			t.endSession(v.Session, &seqpb.SessionDown{Goodbye: &seqpb.Goodbye{}})
		}
	}
	for _, v := range d.unused {
		rep, err := t.l.group.Propose(t.ctx, v)
		if err != nil {
			return err
		}
		if rep.Refusal == state.OK {
			t.log.Info("unused session ended", zap.Uint64("session", uint64(v.Session)))
			t.endSession(v.Session, expired(v.Session))
		}
	}
	if len(d.assign) > 0 {
		rep, err := t.l.group.Propose(t.ctx, state.Assign{Assignments: d.assign})
		if err != nil {
			return err
		}
		if rep.Refusal != state.OK {
			return errors.New("assignment refused")
		}
		t.log.Info("sections assigned", zap.Int("sections", len(rep.Applied)))
	}
	return nil
}

// endStreams closes the streams of sessions that no longer exist, for example because closing the
// Set ended all sessions.
func (t *term) endStreams() {
	var gone []terms.SessionID
	t.mu.Lock()
	_ = t.l.group.Read(func(st *state.State) {
		for id := range t.streams {
			if st.Meta.Sessions[id] == nil {
				gone = append(gone, id)
			}
		}
	})
	t.mu.Unlock()
	for _, id := range gone {
		t.endSession(id, expired(id))
	}
}

func expired(id terms.SessionID) *seqpb.SessionDown {
	return &seqpb.SessionDown{Refusal: status.Refusal(seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, "session %d has ended: its lease ran out, or the Set was closed", id)}
}

// endSession forgets a session that has ended, and closes its stream with the given final message.
func (t *term) endSession(id terms.SessionID, last *seqpb.SessionDown) {
	t.mu.Lock()
	st := t.streams[id]
	delete(t.streams, id)
	delete(t.loads, id)
	delete(t.adopted, id)
	delete(t.beats, id)
	delete(t.restarts, id)
	t.book.Forget(id)
	t.liveness.forget(id)
	maps.DeleteFunc(t.doomed, func(s lease.Session, _ bool) bool { return s.ID == id })
	t.mu.Unlock()
	if st != nil {
		st.finish(last)
	}
}

// fillNext sets the next owner in each operation in which an AllocSvr gives up a section.
func (t *term) fillNext(b *state.Batch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	// If the state machine has failed, so will the batch.
	_ = t.l.group.Read(func(st *state.State) { t.situation(&st.Meta, t.l.cfg.Clock.Now()).fillNext(b) })
}
