package leader

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	settlePage  = 4096
	settleRetry = time.Second
	// loadWait gives new owners time to take over a lost owner's keys before the leader scans them.
	loadWait = 2 * time.Second
	// settleHeldMax limits the keys that a scan collects before it records their gaps. Before
	// SettleMany, a command covers one section, and the keys of a page may lie in hundreds.
	settleHeldMax = 256 << 10
)

// uncleanEpoch identifies a period of section ownership that ended without the owner releasing the
// section, for example because its machine was lost.
type uncleanEpoch struct {
	section terms.Section
	epoch   terms.Epoch
}

// settler finds the numbers that crashed AllocSvrs had reserved, and records them as gaps (skipped
// numbers).
type settler struct{ *term }

// run records the numbers that each AllocSvr crash may have skipped, until leadership ends.
func (t settler) run() {
	for t.ctx.Err() == nil {
		todo, err := t.loadLostKeys()
		if err == nil {
			err = (&settlement{settler: t, todo: todo, loaded: len(todo)}).run()
		}
		if err != nil && t.ctx.Err() == nil {
			t.log.Warn("could not record the gaps of lost owners", zap.Error(err))
			notify.Pause(t.ctx, settleRetry)
		}
	}
}

// loadLostKeys waits until there are unclean epochs whose sections all have owners, and lets those load
// the lost keys. It returns the epochs.
func (t settler) loadLostKeys() (todo map[uncleanEpoch]bool, err error) {
	if !t.l.changed.Until(t.ctx.Done(), func() bool {
		todo = t.unclean()
		return len(todo) > 0 && t.haveOwners(todo)
	}) {
		return nil, t.ctx.Err()
	}
	t.awaitLoads(len(todo))
	return todo, t.ctx.Err()
}

// haveOwners reports whether the lost sections have been reassigned. Until then their records stay as
// they are, because only those tell the next owners which keys to load.
func (t settler) haveOwners(todo map[uncleanEpoch]bool) bool {
	all := true
	_ = t.l.group.Read(func(st *state.State) {
		for u := range todo {
			all = all && st.Meta.Sections[u.section].Owner != 0
		}
	})
	return all
}

// awaitLoads waits until no page of a takeover has been read for loadWait. It also returns once
// there are more unclean epochs than known, or losses in quick succession could keep it waiting for ever.
func (t settler) awaitLoads(known int) {
	reads, quietSince := t.l.grantedReads.Load(), time.Now()
	for time.Since(quietSince) < loadWait && t.countUnclean() <= known && notify.Pause(t.ctx, loadWait/20) {
		if now := t.l.grantedReads.Load(); now != reads {
			reads, quietSince = now, time.Now()
		}
	}
}

// unclean returns the unclean epochs, and notes when this leader first saw each.
func (t settler) unclean() map[uncleanEpoch]bool {
	var todo map[uncleanEpoch]bool
	// A state machine failure is reported elsewhere.
	_ = t.l.group.Read(func(st *state.State) { todo = uncleanOf(&st.Meta) })
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.uncleanSince, func(u uncleanEpoch, _ time.Duration) bool { return !todo[u] })
	now := t.l.cfg.Clock.Now()
	for u := range todo {
		if _, known := t.uncleanSince[u]; !known {
			t.uncleanSince[u] = now
		}
	}
	return todo
}

func (t settler) countUnclean() (n int) {
	_ = t.l.group.Read(func(st *state.State) {
		for i := range st.Meta.Sections {
			n += len(st.Meta.Sections[i].Unclean)
		}
	})
	return n
}

// Unsettled returns the number of unclean epochs, and for how long this leader has known the oldest.
// Both are 0 on a follower.
func (l *Leader) Unsettled() (epochs int, oldest time.Duration) {
	t := l.acting()
	if t == nil {
		return 0, 0
	}
	t.mu.Lock()
	for _, since := range t.uncleanSince {
		oldest = max(oldest, l.cfg.Clock.Now()-since)
	}
	t.mu.Unlock()
	return settler{t}.countUnclean(), oldest
}

func uncleanOf(m *state.Meta) map[uncleanEpoch]bool {
	all := map[uncleanEpoch]bool{}
	for i := range m.Sections {
		for _, e := range m.Sections[i].Unclean {
			all[uncleanEpoch{terms.Section(i), e}] = true
		}
	}
	return all
}

// atRisk returns a filter that selects the keys for which the given crashed AllocSvrs had reserved
// numbers.
func atRisk(todo map[uncleanEpoch]bool) disk.Filter {
	f := disk.Filter{Of: map[terms.Section]bool{}, Match: func(sec terms.Section, r state.Record) bool {
		return r.Floor < r.Bound && todo[uncleanEpoch{sec, r.Epoch}]
	}}
	for u := range todo {
		f.Of[u.section] = true
	}
	return f
}

// settlement settles the epochs that were unclean when it began. Later losses are left to the next settlement.
type settlement struct {
	settler
	todo map[uncleanEpoch]bool
	// loaded counts the unclean epochs whose keys the next owners have had the chance to load.
	loaded int
	pauses int
	// found holds the keys that the scan has found, until their gaps are recorded.
	found []lostKey
}

// pausesMax limits how often a settlement waits for a later loss, so that it ends however often nodes are lost.
const pausesMax = 3

// lostKey is a key with a reservation in an unclean epoch.
type lostKey struct {
	in  uncleanEpoch
	key terms.Key
}

// run finds the number ranges that crashed AllocSvrs had reserved, and records each as a gap.
// One scan is enough, because an AllocSvr cannot reserve more numbers after losing a section.
func (p *settlement) run() error {
	f := atRisk(p.todo)
	began, keys := time.Now(), 0
	for after, done := (terms.Key{}), false; !done; {
		if err := p.pauseForNewLoss(); err != nil {
			return err
		}
		page, err := p.scanPiece(f, after)
		if err != nil {
			return err
		}
		after, done = page.Next, page.Done
		for _, kr := range page.Records {
			p.found = append(p.found, lostKey{uncleanEpoch{kr.Key.Section(page.Meta.Genesis.Sections), kr.Record.Epoch}, kr.Key})
		}
		keys += len(page.Records)
		if done || len(p.found) >= settleHeldMax {
			if err := p.recordGaps(); err != nil {
				return err
			}
		}
	}
	if err := p.endEpochs(); err != nil {
		return err
	}
	p.log.Info("recorded the gaps of lost owners", zap.Int("epochs", len(p.todo)), zap.Int("keys", keys), zap.Duration("took", time.Since(began)))
	return nil
}

// pauseForNewLoss lets the next owners of a later loss load its keys first. They may be the keys that
// this settlement is about to settle, after which no record would show that they were in use.
func (p *settlement) pauseForNewLoss() error {
	if p.pauses == pausesMax || p.countUnclean() <= p.loaded {
		return nil
	}
	all, err := p.loadLostKeys()
	p.loaded = len(all)
	p.pauses++
	return err
}

func (p *settlement) recordGaps() error {
	slices.SortStableFunc(p.found, func(a, b lostKey) int { return compareUnclean(a.in, b.in) })
	for rest := p.found; len(rest) > 0; {
		if err := p.pauseForNewLoss(); err != nil {
			return err
		}
		p.noteWarmCallers()
		piece, err := p.l.throttle.Enter(p.ctx, len(rest))
		if err != nil {
			return err
		}
		var steps []state.Settle
		for i, k := range rest[:piece.Keys] {
			if i == 0 || k.in != rest[i-1].in {
				steps = append(steps, state.Settle{Section: k.in.section, Epoch: k.in.epoch})
			}
			step := &steps[len(steps)-1]
			step.Keys = append(step.Keys, k.key)
		}
		err = p.commit(steps)
		piece.Done()
		if err != nil {
			return err
		}
		rest = rest[piece.Keys:]
	}
	p.found = p.found[:0]
	return nil
}

func (p *settlement) endEpochs() error {
	var steps []state.Settle
	// The epochs of a section end in ascending order, as its grants require.
	for _, u := range slices.SortedFunc(maps.Keys(p.todo), compareUnclean) {
		steps = append(steps, state.Settle{Section: u.section, Epoch: u.epoch, Done: true})
	}
	for piece := range slices.Chunk(steps, admission.PieceKeys) {
		if err := p.commit(piece); err != nil {
			return err
		}
	}
	return nil
}

// commit applies the steps in order, in one command.
func (p *settlement) commit(steps []state.Settle) error {
	_, err := p.l.group.Propose(p.ctx, state.SettleMany{Steps: steps})
	return err
}

func compareUnclean(a, b uncleanEpoch) int {
	return cmp.Or(cmp.Compare(a.section, b.section), cmp.Compare(a.epoch, b.epoch))
}

// scanPiece reads a page of records as bulk work, because a scan keeps a processor busy.
func (t settler) scanPiece(f disk.Filter, after terms.Key) (raftnode.Page, error) {
	if err := t.ctx.Err(); err != nil {
		return raftnode.Page{}, err
	}
	piece, err := t.l.throttle.Enter(t.ctx, settlePage)
	if err != nil {
		return raftnode.Page{}, err
	}
	defer piece.Done()
	return t.l.group.Scan(f, after, settlePage)
}

// noteWarmCallers also counts the callers who are served from memory as waiting. They may share
// processors with the stores, and nobody waits for the gaps to be recorded.
func (t settler) noteWarmCallers() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ld := range t.loads {
		if ld.rate >= placement.RatePerUnit {
			t.l.throttle.NoteCallers()
		}
	}
}
