package sections

import (
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Up to cluster version 5, a section is handed over without a parcel. Each key is closed, which yields
// its exact last number, and released with an OpReturn. The next owner is sent the list of keys to
// prefetch.
//
// After each group the manager pauses for restShare times as long as the group took, up to restMax. The
// next owner uses the pause to prefetch the keys; without it, cold keys would pile up until nearly
// every caller waited. The pause also leaves CPU and disk time for callers. A node without callers
// pauses only for idleRestShare times as long, which is enough for the prefetch.
//
// A stopping node shortens the pauses to spread its sections over the time that it has left.
const (
	groupKeys     = 1024
	restShare     = 20
	idleRestShare = 4
	restMax       = 500 * time.Millisecond
)

// closeSection stops all keys of a section from issuing numbers. It returns one release operation
// per key, followed by one for the section.
func (k *manager) closeSection(rel *release) []storelink.Item {
	bugs := &k.t.cfg.Bugs
	sloppy := bugs.HandBackBeforeClose || bugs.ReopenClosing
	if !sloppy {
		k.t.cfg.Arena.CloseSection(rel.sec)
	}
	items := make([]storelink.Item, 0, k.t.cfg.Arena.SectionKeys(rel.sec)+1)
	k.t.cfg.Arena.Each(rel.sec, func(key terms.Key, c arena.Cell) bool {
		cur, bound, _ := c.Load()
		if bound == 0 {
			// This key issued no numbers, so it needs no release operation of its own.
			return true
		}
		if !sloppy {
			cur = c.Close()
		}
		items = append(items, &returnItem{rel: rel, key: key, cur: cur})
		return true
	})
	if bugs.ForgetBeforeAck {
		k.t.cfg.Arena.FreeSection(rel.sec)
	}
	return append(items, (*releaseItem)(rel))
}

// startPause delays the release of the next group. The pause is shortened to meet a shutdown deadline.
func (k *manager) startPause() {
	took := time.Since(k.closed)
	rest := k.restAfter(took)
	if by := k.t.releaseDeadline.Load(); by != nil && rest > 0 {
		// The leader revokes only some sections at a time, but all must be released by the deadline.
		serving := 0
		for i := range k.t.sections {
			if k.t.sections[i].Open() {
				serving++
			}
		}
		rest = min(rest, time.Until(*by)/time.Duration(serving+1)-took)
	}
	if rest > 0 {
		k.resting = true
		k.rest.Reset(rest)
	}
}

// restAfter returns the pause after a group of sections that took the given time to release. The node
// counts as idle if it has issued no number since the previous call.
func (k *manager) restAfter(took time.Duration) time.Duration {
	issued := k.t.ExactIssued()
	for i := range k.t.sections {
		issued += k.t.sections[i].Taken()
	}
	if issued == k.issued {
		return min(idleRestShare*took, restMax)
	}
	k.issued = issued
	return min(restShare*took, restMax)
}

// returnItem releases one key as part of a section release.
type returnItem struct {
	rel  *release
	key  terms.Key
	cur  terms.Seq
	sent bool
}

// Fill implements storelink.Item.
func (it *returnItem) Fill(op *state.Op) bool {
	if !it.rel.current() || it.sent && it.rel.t.cfg.Bugs.ForgetBeforeAck {
		return false
	}
	it.sent = true
	*op = state.Op{Kind: state.OpReturn, Epoch: it.rel.epoch, Key: it.key, Cur: it.cur}
	return true
}

// Done implements storelink.Item.
func (it *returnItem) Done(res state.OpResult, err error) {
	if err != nil {
		return
	}
	switch res.Refusal {
	case state.OK:
	case state.RefusedRange:
		// The key has migrated to another Set. This node had already released it but missed the
		// reply, so nothing is lost.
	case state.RefusedNotOwner, state.RefusedEpoch:
		// Either an earlier attempt released the section and its reply was lost, or this session
		// never owned the section.
	default:
		it.rel.t.log.Error("key release refused", zap.Stringer("key", it.key), zap.Stringer("refusal", res.Refusal),
			zap.Uint64("cur", uint64(it.cur)), zap.Uint64("floor", uint64(res.Floor)), zap.Uint64("bound", uint64(res.Bound)))
		it.rel.inconsistent.Store(true)
	}
}

func heldOf(items []storelink.Item) []terms.Key {
	var keys []terms.Key
	for _, it := range items {
		if it, ok := it.(*returnItem); ok {
			keys = append(keys, it.key)
		}
	}
	return keys
}
