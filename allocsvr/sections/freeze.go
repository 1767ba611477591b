package sections

import (
	"context"
	"errors"
	"slices"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A range that migrates to another Set (Directive.frozen) is released in these steps, while its
// sections keep serving their other keys:
//
//	block    new calls for keys in the range wait (in memory)
//	guard    wait until current callers have left the arena guard
//	close    close each key in the range, which yields its exact last number (in the arena)
//	return   send one OpReturn per key
//	free     free the keys' memory once the stores have acknowledged
//	vacate   send one OpVacate, which states that the session holds no key of the range
//
// The manager wakes whenever the release of a blocked key or of a section completes. If a key's
// release failed, or some keys were in a section being released, the manager scans every key of the
// range's sections again.
//
// These concurrent events are safe:
//   - A reservation is in flight. Once the range is blocked, no reservation is requested and no
//     reply is published to callers (Raise.publish). The store's floor is then exactly the last
//     number that this process issued, so no gap results whether or not the range migrates.
//   - A key has an unreported gap. It has issued nothing above its floor and is released at that
//     floor. The next owner reports the gap.
//   - A key is already being released (key_release.go), for example by eviction. The freeze waits
//     for that release, so each key has at most one in flight.
//   - A section is being released. That release includes the section's keys in the range, and the
//     freeze waits for it.
//   - The process dies. The keys stay closed in the arena, and none is freed before its release is
//     acknowledged. Nothing is served until the session resumes; the directive then still lists the
//     range, and the steps start over. If the range has migrated by then, its closed keys are
//     released by the first eviction pass, or by a call after the range returns. The reply frees
//     them, because the store either no longer has the key's record or knows that the key has been
//     in another Set.
//   - The machine is lost. The session expires, its epochs end uncleanly, and the store records as
//     gaps the numbers that it may have issued.
//   - The leader stops listing the range because it was unfrozen or has migrated. The range stays
//     blocked until an in-flight OpVacate is answered. The directory then determines whether keys
//     are reserved again, after their releases complete, or callers are redirected. If the local
//     directory is stale, the node holds no keys of the range and the store rejects new
//     reservations.
//   - The store rejects a key's release as inconsistent. The node logs an error and does not
//     release the range, so the freeze times out.
//
// Deduplication caches do not migrate. The request IDs of a migrated key stay unused in its old
// section's cache. When keys migrate into a Set, the retention period of their sections restarts
// (Table.applyRoutes), which callers see in window_since.

// freezeRanges continues releasing each key range that is frozen for a migration, as far as
// possible without waiting for the stores.
func (k *manager) freezeRanges(ctx context.Context) {
	for _, f := range k.freezes.list {
		if !f.listed || f.phase != freezeBlocked || !f.returned() {
			continue
		}
		log := k.log.With(zap.Uint64("move", uint64(f.move)), zap.Uint32("part", uint32(f.part)))
		var items []storelink.Item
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
			log.Error("frozen range is not released, since the store group's records contradict the arena", zap.Int("keys", f.found.doubted))
		}
		if k.t.cfg.Queue.Submit(storelink.HandBack, items...) != nil {
			return
		}
	}
}

// closeRange stops the keys of a frozen range from issuing numbers, and returns the operations that
// release them. Call it only after Guard.Wait, so that no allocation in the range is still running.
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
		k.t.cfg.Arena.EachIn(no, f.rng.Space, f.rng.Lo, f.rng.Last, func(key terms.Key, c arena.Cell) bool {
			switch {
			case !serving:
				l.elsewhere++
			case sec.doubted[key]:
				l.doubted++
			default:
				ev := sec.returning[key]
				if _, hole := sec.holes[key]; ev == nil && !hole {
					if _, bound, _ := c.Load(); bound == 0 {
						// The key has no reserved range, so it can be freed without contacting the
						// stores.
						c.Close()
						sec.forgetKey(key)
						return true
					}
				}
				if ev == nil {
					ev = sec.closeKey(key, c)
					items = append(items, ev)
				}
				l.closed = append(l.closed, ev)
			}
			return true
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

// Done implements storelink.Item. It schedules a retry if the request was not sent or the stores
// rejected a key's counter. Any other rejection counts as success, because it normally means that
// the migration has stopped waiting for this node.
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
	it.k.event(event{then: func(context.Context) { then() }})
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
	found  rangeScan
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
	closed             []*keyRelease
	elsewhere, doubted int
}

func (f *freeze) applyScan() {
	switch {
	case f.found.doubted > 0:
		f.phase = freezeStuck
	case len(f.found.closed) == 0 && f.found.elsewhere == 0:
		f.phase = freezeReleasing
	}
}

// Reports whether the stores have answered the release of every key in the migrating range. If all
// those releases succeeded, it also marks the range itself as ready to be released.
func (f *freeze) returned() bool {
	well := len(f.found.closed) > 0 && f.found.elsewhere == 0
	for _, ev := range f.found.closed {
		select {
		case <-ev.done:
			well = well && ev.freed
		default:
			return false
		}
	}
	if well {
		f.phase = freezeReleasing
	}
	return true
}

func (f *freeze) markReleased() {
	if f.phase == freezeReleasing {
		f.phase = freezeReleased
	}
}

func (f *freeze) rescan() {
	if f.phase == freezeReleasing {
		f.phase, f.found = freezeBlocked, rangeScan{}
	}
}
