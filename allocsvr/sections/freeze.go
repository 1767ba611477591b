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

// A range leaves for another Set (Directive.frozen) as follows, all its sections
// going on to serve their other keys:
//
//	shut     callers of keys of the range wait for news               (memory)
//	guard    those inside have left
//	close    each key of the range is closed, which yields its exact last number (arena)
//	return   one op a key
//	free     they were acknowledged: the keys' memory is free
//	vacate   one op: the session holds nothing of the range
//
// Each hand-back of a key that is not served wakes the manager, and so does the end of a
// release. If one did not go well, or keys were in a section under release, the range is looked
// at again: that takes a look at every key of its sections.
//
// What may come in between, and why it does no harm:
//   - A raise under way. From "shut" on nothing is asked for, and what an answer
//     brings is not put where callers find it (Raise.publish). The store's record then
//     stands at a floor up to which this process issued, and no further: nothing is
//     lost, if the range leaves or if it stays.
//   - A key with an undeclared hole has issued nothing above its floor, and is
//     handed back there. The hole stays undeclared, for the next owner to declare.
//   - A key that is being handed back already (handback.go), since it was idle or in the
//     way, is left to that, and waited for: one hand-back of it is under way at a time.
//   - A section under release takes its keys of the range along. It is waited for.
//   - The process dies. Closed keys are closed in the arena, and none is forgotten
//     before its hand-back was acknowledged. The directive still lists the range when
//     the session resumes, before which nothing is served, and all begins anew. If
//     the range was vacated and is gone by then, its closed keys are returned by the
//     first lap, or a call once the range is back, and the answer frees them: the
//     store has the key's record no more, or knows that it was away since.
//   - The machine dies. The session ends, its epochs uncleanly; the store declares
//     what it may have issued.
//   - The leader stops listing the range: it has thawed, or it is gone. It stays shut
//     until a vacate under way is answered. Then the Set map says whether keys are
//     acquired anew, once their hand-backs are answered, or callers sent away. If the map
//     here is behind, the store refuses: it keeps the ranges, and no key is held.
//   - A hand-back is refused as impossible: nothing is vacated, loudly. The freeze
//     times out.
//
// A request id of a key that left stays in the window of its section, where nobody
// asks for it. The window does not travel to the other Set; so whatever comes into
// a Set begins a new window for its sections (Table.learn), and callers are told
// that by window_since.

// freezeRanges brings the freezes forward as far as can be done now.
func (k *manager) freezeRanges(ctx context.Context) {
	for _, f := range k.freezes.list {
		if !f.listed || f.phase != freezeShut || !f.returned() {
			continue
		}
		log := k.log.With(zap.Uint64("move", uint64(f.move)), zap.Uint32("part", uint32(f.part)))
		var items []storelink.Item
		if f.phase == freezeShut {
			if k.t.cfg.Arena.Guard().Wait(ctx) != nil {
				return
			}
			f.found, items = k.closeRange(f)
			f.looked()
		}
		switch f.phase {
		case freezeVacating:
			log.Debug("frozen range released", zap.Stringer("range", f.rng))
			items = append(items, &vacateItem{k, f})
		case freezeStuck:
			log.Error("frozen range is not released, since the store group's records contradict the arena", zap.Int("keys", f.found.doubted))
		}
		if k.t.cfg.Queue.Submit(storelink.HandBack, items...) != nil {
			return
		}
	}
}

// closeRange closes the keys of the range, and lists their hand-backs. Nobody is
// inside any more who saw the range open.
func (k *manager) closeRange(f *freeze) (l look, items []storelink.Item) {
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
		k.t.cfg.Arena.Each(no, func(key terms.Key, c arena.Cell) bool {
			switch {
			case !f.rng.Contains(key.Space, key.Position()):
			case !serving:
				l.elsewhere++
			case sec.doubted[key]:
				l.doubted++
			default:
				ev := sec.returning[key]
				if _, hole := sec.holes[key]; ev == nil && !hole {
					if _, bound, _ := c.Load(); bound == 0 {
						// Nothing came of it here. If a raise of it was applied and its
						// answer lost, the store's record stands at its floor.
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

// vacateItem tells the store that nothing of a frozen range is held.
type vacateItem struct {
	k *manager
	f *freeze
}

// Fill implements storelink.Item.
func (it *vacateItem) Fill(op *state.Op) bool {
	if it.k.t.lost.Load() {
		return false
	}
	*op = state.Op{Kind: state.OpVacate, Move: it.f.move, Part: it.f.part}
	return true
}

// Done implements storelink.Item. A part that the store refuses is over there, or it
// contradicts a key; then the range is looked at again.
func (it *vacateItem) Done(res state.OpResult, err error) {
	then := it.f.vacated
	switch {
	case errors.Is(err, storelink.ErrClosed):
		return
	case err != nil, res.Refusal == state.RefusedCur:
		then = it.f.again
	case res.Refusal != state.OK && res.Refusal != state.RefusedOldPart:
		it.k.log.Error("range release refused", zap.Uint64("move", uint64(it.f.move)), zap.Uint32("part", uint32(it.f.part)), zap.Stringer("refusal", res.Refusal))
	}
	it.k.event(event{then: then})
}

// freezes is the book of the ranges that are leaving. It decides
// and does nothing. The manager's goroutine has it.
type freezes struct{ list []*freeze }

type freezePhase uint8

const (
	// freezeShut: callers are turned away; keys are still to be closed, or on their way back.
	freezeShut freezePhase = iota
	// freezeVacating: the store is being told that nothing is held.
	freezeVacating
	// freezeVacated: the store was told, or does not want to know any more.
	freezeVacated
	// freezeStuck: the store contradicts a key. Without a word from us the freeze
	// times out, which is loud and harmless.
	freezeStuck
)

// freeze is one frozen part of a move.
type freeze struct {
	move  sets.MoveID
	part  sets.Part
	rng   sets.Range
	phase freezePhase
	// listed: the last directive has it.
	listed bool
	found  look // the last time
}

// directed compares the book with what the leader wants, and tells whether
// anything is shut or may be served that was not before. What the leader does not
// list any more ends once nothing of it is under way.
func (b *freezes) directed(want []*seqpb.FrozenRange) (changed bool) {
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
	return b.settle() || changed
}

func (b *freezes) find(m sets.MoveID, p sets.Part) *freeze {
	i := slices.IndexFunc(b.list, func(f *freeze) bool { return f.move == m && f.part == p })
	if i < 0 {
		return nil
	}
	return b.list[i]
}

// settle drops what is over, and tells whether anything was.
func (b *freezes) settle() bool {
	n := len(b.list)
	b.list = slices.DeleteFunc(b.list, func(f *freeze) bool {
		return !f.listed && f.phase != freezeVacating
	})
	return len(b.list) != n
}

// shut are the ranges of which nothing may be served, in normal form.
func (b *freezes) shut() []sets.Range {
	all := make([]sets.Range, 0, len(b.list))
	for _, f := range b.list {
		all = append(all, f.rng)
	}
	return sets.Normal(all)
}

// look is what was found of the range when its keys were looked for: closed are on
// their way now (also those that were already), elsewhere are in sections under
// release, doubted are contradicted by the store.
type look struct {
	closed             []*handBack
	elsewhere, doubted int
}

// looked says what follows from a look.
func (f *freeze) looked() {
	switch {
	case f.found.doubted > 0:
		f.phase = freezeStuck
	case len(f.found.closed) == 0 && f.found.elsewhere == 0:
		f.phase = freezeVacating
	}
}

// returned is false while hand-backs that were found are under way. The range is vacated if
// they were all there was, and went well: nothing of it can have been acquired since.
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
		f.phase = freezeVacating
	}
	return true
}

// vacated: the store has answered.
func (f *freeze) vacated() {
	if f.phase == freezeVacating {
		f.phase = freezeVacated
	}
}

// again: the store was not told, or does not believe it.
func (f *freeze) again() {
	if f.phase == freezeVacating {
		f.phase, f.found = freezeShut, look{}
	}
}
