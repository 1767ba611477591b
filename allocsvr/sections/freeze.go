package sections

import (
	"context"
	"errors"
	"slices"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Before a range of keys migrates to another Set, the stores need the exact last number of each key in it. The leader
// therefore lists the range as frozen in its directive (Directive.frozen). Each AllocSvr then releases the range in
// the following steps, while its sections keep serving their other keys:
//
//  1. It blocks the range in memory, so that new calls for its keys wait.
//  2. It waits until the calls that are already running have left the arena guard.
//  3. It closes each key of the range in the arena, which yields the key's exact last number.
//  4. It sends that number to the stores, in one OpReleaseKey for each key.
//  5. It frees each key's memory once the stores have acknowledged the key's release.
//  6. It sends one OpVacate, which states that this session holds no key of the range any more.
//
// The manager goroutine runs these steps. It wakes whenever the release of a blocked key or of a section completes.
// If a key's release has failed, or if some keys were in a section that was being released, the manager scans every
// key of the range's sections again.
//
// The following events can coincide with these steps. Each is safe for the reason given.
//
//   - A reservation is in flight. Once the range is blocked, the node requests no reservation, and does not make the
//     numbers of a reply available to callers (Reservation.wanted). The key's floor in the stores is then exactly the last
//     number that this process issued. No gap results, whether or not the range migrates.
//   - A key has a gap that no caller has been told of yet. Such a key has issued nothing above its floor, so the node
//     releases it at that floor. The key's next owner reports the gap.
//   - A key is already being released (key_release.go), for example because it is evicted. The freeze waits for that
//     release instead of starting another, so each key has at most one release in flight.
//   - A whole section is being released. The section's release includes its keys in the range, and the freeze waits
//     for it.
//   - The process dies. The keys stay closed in the arena, because no key is freed before the stores have acknowledged
//     its release. The new process serves nothing until it has resumed the session. If the directive still lists the
//     range, the steps start over. If the range has migrated by then, its closed keys are released by the first
//     eviction pass, or by a call for them after the range has returned to this Set. The stores' reply lets the node
//     free those keys, because the stores either have no record of a key any more, or know that the key has been in
//     another Set.
//   - The machine is lost. The session expires, and its epochs end without a release. The stores record as gaps the
//     numbers that the node may have issued.
//   - The leader stops listing the range, because the range was unfrozen or has migrated. If an OpVacate is in flight,
//     the range stays blocked until the stores have answered it. The node's copy of the directory then decides what
//     happens to calls. If the range has stayed in this Set, each key reserves numbers again once its release is
//     complete. If the range has migrated, callers are redirected. A stale copy does no harm, because the node holds no
//     key of the range, and the stores reject new reservations for it.
//   - The stores reject a key's release, because it contradicts their record. The node logs an error and does not
//     release the range, so the freeze times out.
//
// The AllocSvrs' deduplication caches do not migrate. The request IDs of a migrated key stay unused in the cache of its
// old section, and the target Set does not know them. When keys migrate into a Set, that Set therefore restarts the
// retention period of their sections (Table.applyRoutes). Callers see the new start in window_since.

// freezeRanges continues releasing each key range that is frozen for a migration, as far as
// possible without waiting for the stores.
func (k *manager) freezeRanges(ctx context.Context) {
	for _, f := range k.freezes.list {
		if !f.listed || f.phase != freezeBlocked || !f.collectReleases() {
			continue
		}
		log := k.log.With(zap.Uint64("move", uint64(f.move)), zap.Uint32("part", uint32(f.part)))
		var items []storelink.Item
		// If every key's release has succeeded, the call of f.collectReleases above has advanced the phase. Otherwise the
		// range needs a scan.
		if f.phase == freezeBlocked {
			if k.t.cfg.Arena.Guard().Wait(ctx) != nil {
				return
			}
			f.found, items = k.closeRange(f)
			f.applyScan()
		}
		switch f.phase {
		case freezeReleasing:
			log.Debug("frozen range released", zap.Stringer("range", f.rng))
			items = append(items, &rangeReleaseItem{k, f})
		case freezeStuck:
			log.Error("frozen range is not released, since the store group's records contradict the arena", zap.Int("keys", f.found.contradicted))
		}
		if k.t.cfg.Queue.Submit(storelink.Release, items...) != nil {
			return
		}
	}
}

// closeRange stops the keys of a frozen range from issuing numbers. It returns what it has found, and the operations
// that release the keys.
//
// Call it only after Guard.Wait, so that no allocation in the range is still running.
func (k *manager) closeRange(f *freeze) (l rangeScan, items []storelink.Item) {
	if k.t.cfg.Bugs.ServeFrozen {
		return l, nil
	}
	eachSection(f.rng, len(k.t.sections), func(no terms.Section) {
		sec := &k.t.sections[no]
		if k.t.cfg.Arena.SectionKeys(no) == 0 {
			return
		}
		sec.mu.Lock()
		defer sec.mu.Unlock()
		serving := sec.serving()
		k.t.cfg.Arena.EachIn(no, f.rng.Space, f.rng.Lo, f.rng.Last, func(key terms.Key, c arena.Cell) {
			switch {
			case !serving:
				l.elsewhere++
			case sec.contradicted[key]:
				l.contradicted++
			default:
				ev := sec.returning[key]
				if _, gap := sec.gaps[key]; ev == nil && !gap {
					if _, bound, _ := c.Load(); bound == 0 {
						// The key has no reserved numbers and no unreported gap, so the stores have nothing to
						// learn, and it can be freed at once.
						c.Close()
						sec.t.cfg.Arena.Free(key)
						return
					}
				}
				if ev == nil {
					ev = sec.closeKey(key, c)
					items = append(items, ev)
				}
				l.closed = append(l.closed, ev)
			}
		})
	})
	return l, items
}

// rangeReleaseItem is the operation that tells the stores that this node has released all its keys
// in a migrating range.
type rangeReleaseItem struct {
	k *manager
	f *freeze
}

// Fill implements storelink.Item.
func (it *rangeReleaseItem) Fill(op *state.Op) bool {
	if it.k.t.lost.Load() {
		return false
	}
	*op = state.Op{Kind: state.OpVacate, Move: it.f.move, Part: it.f.part}
	return true
}

// Done implements storelink.Item. If the request was not sent, or the stores rejected a key's counter, it makes the
// manager scan the range again. Any other rejection counts as success, because it normally means that the migration
// has stopped waiting for this node.
func (it *rangeReleaseItem) Done(res state.OpResult, err error) {
	then := it.f.markReleased
	switch {
	case errors.Is(err, storelink.ErrClosed):
		return
	case err != nil, res.Refusal == state.RefusedCur:
		then = it.f.rescan
	case res.Refusal != state.OK && res.Refusal != state.RefusedOldPart:
		it.k.log.Error("range release refused", zap.Uint64("move", uint64(it.f.move)), zap.Uint32("part", uint32(it.f.part)), zap.Stringer("refusal", res.Refusal))
	}
	it.k.event(func(context.Context) { then() })
}

// freezes tracks the key ranges that are migrating to another Set. It performs no I/O, and only the
// manager goroutine uses it.
type freezes struct{ list []*freeze }

type freezePhase uint8

const (
	// freezeBlocked means that calls are blocked, and keys are still being closed or released.
	freezeBlocked freezePhase = iota
	// freezeReleasing means that every key is released, and the stores have yet to confirm the
	// release of the whole range.
	freezeReleasing
	// freezeReleased means that this node has finished releasing the range.
	freezeReleased
	// freezeStuck means that the stores and this node disagree about a key's counter. The range is
	// then never released, so the migration times out safely and operators can see the problem.
	freezeStuck
)

// freeze tracks one key range that is blocked while it migrates to another Set.
type freeze struct {
	move  sets.MoveID
	part  sets.Part
	rng   sets.Range
	phase freezePhase
	// listed is true while the leader still requires this key range to be blocked.
	listed bool
	// found is the result of the latest scan of the range.
	found rangeScan
}

// reconcile updates the list of key ranges that are blocked for a migration, and reports whether it
// changed. A range is removed only when the leader no longer lists it and no request to release it
// is in flight.
func (b *freezes) reconcile(want []*seqpb.FrozenRange) (changed bool) {
	for _, f := range b.list {
		f.listed = false
	}
	for _, w := range want {
		r, err := sets.RangeOf(w.GetRange())
		if err != nil {
			continue
		}
		if f := b.find(sets.MoveID(w.Move), sets.Part(w.Part)); f != nil {
			f.listed = true
			continue
		}
		b.list = append(b.list, &freeze{
			move: sets.MoveID(w.Move), part: sets.Part(w.Part), listed: true,
			rng: r,
		})
		changed = true
	}
	return b.prune() || changed
}

func (b *freezes) find(m sets.MoveID, p sets.Part) *freeze {
	i := slices.IndexFunc(b.list, func(f *freeze) bool { return f.move == m && f.part == p })
	if i < 0 {
		return nil
	}
	return b.list[i]
}

// prune forgets the ranges that the leader no longer lists, unless their OpVacate is still in flight. It reports
// whether it has removed any.
func (b *freezes) prune() bool {
	n := len(b.list)
	b.list = slices.DeleteFunc(b.list, func(f *freeze) bool {
		return !f.listed && f.phase != freezeReleasing
	})
	return len(b.list) != n
}

// shut returns the ranges that must not be served, sorted and merged.
func (b *freezes) shut() []sets.Range {
	all := make([]sets.Range, 0, len(b.list))
	for _, f := range b.list {
		all = append(all, f.rng)
	}
	return sets.Normal(all)
}

// rangeScan is the result of scanning a key range that is frozen for a migration.
type rangeScan struct {
	// closed holds the releases of single keys for which the freeze waits.
	closed []*keyRelease
	// elsewhere counts the keys in sections that are not serving. The release of such a section includes its keys.
	elsewhere int
	// contradicted counts the keys whose counters in the arena contradict the stores' records.
	contradicted int
}

// applyScan chooses the next phase after a scan. The range stays blocked while any of its keys is being released.
func (f *freeze) applyScan() {
	switch {
	case f.found.contradicted > 0:
		f.phase = freezeStuck
	case len(f.found.closed) == 0 && f.found.elsewhere == 0:
		f.phase = freezeReleasing
	}
}

// collectReleases reports whether the stores have answered every key release that the latest scan found. It is also true
// before the first scan. If all those releases succeeded and no key was left to its section's release,
// collectReleases advances the phase, so that the range itself is released next.
func (f *freeze) collectReleases() bool {
	well := len(f.found.closed) > 0 && f.found.elsewhere == 0
	for _, ev := range f.found.closed {
		if !notify.Closed(ev.done) {
			return false
		}
		well = well && ev.freed
	}
	if well {
		f.phase = freezeReleasing
	}
	return true
}

// markReleased records that the stores have answered the OpVacate.
func (f *freeze) markReleased() {
	if f.phase == freezeReleasing {
		f.phase = freezeReleased
	}
}

// rescan makes the manager scan the range again, after its OpVacate has failed.
func (f *freeze) rescan() {
	if f.phase == freezeReleasing {
		f.phase, f.found = freezeBlocked, rangeScan{}
	}
}
