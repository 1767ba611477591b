package sections

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Handing a section back goes
//
//	shut       callers are turned away           (memory)
//	guard      those inside have left
//	close      the section is closed for good    (arena)
//	           each key is closed, which yields its exact last number
//	window     what is remembered of request ids, and which keys there are, goes to the next owner
//	return     one op a key
//	release    one op, in the last of these batches or after it: the epoch is
//	           over, cleanly, and the next owner has the section
//	keep       the same for itself, for a while: the section may come straight back
//	forget     all of it was acknowledged: the keys' memory is free
//
// A process that dies before "close" left a section that its successor goes on
// serving: nothing was sent. One that dies after it left a closed section, which
// its successor hands back anew: everything sent may be repeated.
//
// A return that the state machine refuses as impossible must keep the epoch from
// ending cleanly. In the same batch the state machine sees to that, in a later
// one release.doubt does.
//
// Sections close in groups of up to groupKeys keys and groupRequests request IDs,
// so that a section is frozen for
// about one batch, however much there is to move. After a group there is a rest of
// restShare times as long as its hand-back took, and restMax at most. In that time the
// next owner raises what came: who goes on at once leaves it a heap of cold keys that
// grows until nearly every caller waits. The remainder is for the callers too, since a
// move takes processors and disks from them. A node that stops has no time for so much
// rest: it spreads its sections over the time that it has.
const (
	groupKeys     = 1024
	groupRequests = 250_000
	groupSections = 256
	restShare     = 20
	restMax       = 500 * time.Millisecond
)

// release is the hand-back of one section in one epoch.
type release struct {
	t     *Table
	sec   terms.Section
	epoch terms.Epoch
	ops   int
	// held are the keys that it hands back.
	held []terms.Key
	// warm: its next owner was told which keys to raise.
	warm bool
	// hurried: its request IDs are discarded; see tooLateFor.
	hurried bool
	// doubt: a return was refused as impossible.
	doubt atomic.Bool
	// abandoned is for Bugs.ReopenClosing.
	abandoned atomic.Bool
}

// startReleases closes the next group of the sections if none is being handed
// back, and sends its keys. The others keep serving until their turn.
func (k *manager) startReleases(ctx context.Context, secs []terms.Section, next map[terms.Section]requestid.Target) {
	if len(secs) > 0 && k.outstanding == 0 && !k.resting {
		n, keys, requests := 0, 0, 0
		for n < len(secs) && n < groupSections {
			keys += int(k.t.cfg.Arena.SectionKeys(secs[n]))
			if !k.tooLateFor(secs[n]) {
				requests += k.t.cfg.Window.SectionEntries(secs[n])
			}
			if n > 0 && (keys > groupKeys || requests > groupRequests) {
				break
			}
			n++
		}
		k.left = len(secs) - n
		k.closeGroup(ctx, secs[:n], next)
	}
}

func (k *manager) closeGroup(ctx context.Context, secs []terms.Section, next map[terms.Section]requestid.Target) {
	bugs := &k.t.cfg.Bugs
	k.closed = time.Now()
	if !bugs.HandBackBeforeClose {
		for _, no := range secs {
			k.t.sections[no].shut()
			k.log.Debug("section shut", zap.Uint32("section", uint32(no)))
		}
		if k.t.cfg.Arena.Guard().Wait(ctx) != nil {
			return
		}
	}
	var along []requestid.Item
	for _, no := range secs {
		_, e := k.t.sections[no].State()
		rel := &release{t: k.t, sec: no, epoch: e}
		k.releases[no] = rel
		items := k.closeSection(rel)
		rel.ops, rel.held = len(items), heldOf(items)
		k.outstanding += rel.ops
		k.log.Debug("section closed", zap.Uint32("section", uint32(no)), zap.Uint64("epoch", uint64(e)), zap.Int("keys", rel.ops-1))
		if k.tooLateFor(no) {
			k.t.cfg.Count.WindowsUnsent.Add(1)
			k.log.Warn("deduplication cache not transferred: stop_timeout is running out", zap.Uint32("section", uint32(no)))
			rel.hurried = true
		}
		if to := next[no]; !rel.hurried && k.goesAlong(rel, to) {
			rel.warm = rel.ops > 1
			along = append(along, requestid.Item{Section: no, Target: to, Held: rel.held, Then: func() {
				// The queue refuses only when it is closed, and the process with it.
				_ = k.t.cfg.Queue.Submit(storelink.HandBack, items...)
			}})
		} else if k.t.cfg.Queue.Submit(storelink.HandBack, items...) != nil {
			return
		}
	}
	if len(along) > 0 {
		k.carrier.Carry(along)
	}
}

// tooLateFor reports whether a stopping node is behind schedule and must leave a section's
// large deduplication cache behind. Missing the timeout would lose it too, and leave gaps.
func (k *manager) tooLateFor(no terms.Section) bool {
	by := k.t.by.Load()
	return by != nil && time.Now().After(*by) && k.t.cfg.Window.SectionEntries(no) > groupRequests/groupSections
}

// closeSection closes the section in the arena and all its keys, and lists their hand-backs and the release.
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
			// Nothing was ever issued from it. If a raise of it was applied and
			// its answer lost, the clean mark of the release covers it.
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

// reopen is what must never be done: see Bugs.ReopenClosing.
func (k *manager) reopen(rel *release) {
	rel.abandoned.Store(true)
	delete(k.releases, rel.sec)
	k.outstanding -= rel.ops
	k.t.sections[rel.sec].start(rel.epoch)
}

// released: the store has answered the last op, or will not get it.
func (k *manager) released(ctx context.Context, rel *release) {
	if k.releases[rel.sec] != rel {
		return
	}
	k.outstanding -= rel.ops
	log := k.log.With(zap.Uint32("section", uint32(rel.sec)), zap.Uint64("epoch", uint64(rel.epoch)))
	if rel.doubt.Load() {
		k.doubted(ctx, rel.sec, log)
		return
	}
	if k.t.cfg.Bugs.HandBackBeforeClose {
		k.t.sections[rel.sec].shut()
	}
	if rel.warm && k.outstanding == 0 {
		k.takeRest()
	}
	log.Debug("section released", zap.Int("keys", rel.ops-1))
	k.t.cfg.Count.Released.Add(1)
	if !rel.hurried {
		k.keep(rel)
	}
	k.forget(rel.sec, rel.epoch)
}

// keep: should the next owner be drained before the section gets there, the leader may
// give it back to this one. Its callers then find what they would have found elsewhere.
func (k *manager) keep(rel *release) {
	e, _ := k.t.cfg.Window.Parting(rel.sec, rel.held, uint64(time.Now().UnixMilli()))
	if e.Since != 0 || len(e.Held) > 0 {
		k.t.stage.Keep(rel.sec, rel.epoch+1, e)
	}
}

// takeRest lets some time pass until the next group closes; less if all are to be over by a time.
func (k *manager) takeRest() {
	took := time.Since(k.closed)
	rest := min(restShare*took, restMax)
	if by := k.t.by.Load(); by != nil {
		rest = min(rest, time.Until(*by)/time.Duration(k.left+1)-took)
	}
	if rest > 0 {
		k.resting = true
		k.rest.Reset(rest)
	}
}

const (
	// doubtTries: a release that ended in doubt so many times in a row will not end well.
	doubtTries = 3
	doubtPause = time.Second
)

// doubted: the store group's records contradict the arena. Were the section
// released, its epoch would end cleanly on a number that is not true; were it kept
// closed, it would be served by nobody and a drain would never end. So the release
// is tried again, in case that whoever wrote the record did not see to the end of
// it; and when that does not help, the whole session is given up: a memory that is
// wrong about one key is not to be trusted with others. It costs each key what the
// loss of a machine does, declared.
func (k *manager) doubted(ctx context.Context, no terms.Section, log *zap.Logger) {
	k.doubts[no]++
	if k.doubts[no] < doubtTries {
		log.Error("section stays closed, since the store group's records contradict the arena; its release is tried again", zap.Int("tries", k.doubts[no]))
		k.retry.Reset(doubtPause)
		return
	}
	log.Error("session abandoned because the store group's records contradict the arena; its sections fail over to other nodes")
	if !k.t.cfg.Abandon(fmt.Sprintf("section %d cannot be released: the store group's records contradict the arena", no)) {
		k.retry.Reset(doubtPause)
	}
}

// retryDoubtful has the directive carried out again for sections in doubt.
func (k *manager) retryDoubtful() {
	for no := range k.doubts {
		if rel := k.releases[no]; rel != nil && rel.doubt.Load() {
			delete(k.releases, no)
		}
	}
}

// current: what is left of the release is still to be sent.
func (rel *release) current() bool { return !rel.t.lost.Load() && !rel.abandoned.Load() }

// returnItem hands one key back.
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
		// Its range was vacated and has left since; the answer to that was lost. The other
		// Set goes on from what was handed back then.
	case state.RefusedNotOwner, state.RefusedEpoch:
		// Released already, and the answer was lost; or never ours.
	default:
		it.rel.t.log.Error("key release refused", zap.Stringer("key", it.key), zap.Stringer("refusal", res.Refusal),
			zap.Uint64("cur", uint64(it.cur)), zap.Uint64("floor", uint64(res.Floor)), zap.Uint64("bound", uint64(res.Bound)))
		it.rel.doubt.Store(true)
	}
}

// releaseItem is the last op of a release.
type releaseItem release

// Fill implements storelink.Item.
func (it *releaseItem) Fill(op *state.Op) bool {
	rel := (*release)(it)
	if !rel.current() || rel.doubt.Load() {
		return false
	}
	*op = state.Op{Kind: state.OpRelease, Epoch: rel.epoch, Section: rel.sec}
	return true
}

// Done implements storelink.Item.
func (it *releaseItem) Done(res state.OpResult, err error) {
	rel := (*release)(it)
	if !rel.current() || errors.Is(err, storelink.ErrClosed) {
		return
	}
	switch res.Refusal {
	case state.OK, state.RefusedNotOwner, state.RefusedEpoch:
		// The latter two: see returnItem.
	default:
		rel.t.log.Error("release refused", zap.Uint32("section", uint32(rel.sec)), zap.Stringer("refusal", res.Refusal))
		rel.doubt.Store(true)
	}
	rel.t.manager.event(event{sec: rel.sec, epoch: rel.epoch, rel: rel})
}

// nextOwners are where the leader plans revoked sections to go: of the sections that a directive revokes, without those for which none is planned.
func nextOwners(d *seqpb.Directive) map[terms.Section]requestid.Target {
	addr := make(map[uint64]string, len(d.Next))
	for _, n := range d.Next {
		addr[n.Session] = n.Addr
	}
	next := make(map[terms.Section]requestid.Target, len(d.Revoke))
	for i, no := range d.Revoke {
		if i >= len(d.NextSession) || i >= len(d.NextEpoch) {
			break
		}
		if a := addr[d.NextSession[i]]; a != "" {
			t := requestid.Target{Epoch: terms.Epoch(d.NextEpoch[i]), To: terms.SessionID(d.NextSession[i]), Addr: a}
			if i < len(d.NextPermit) {
				t.Permit = string(d.NextPermit[i])
			}
			next[terms.Section(no)] = t
		}
	}
	return next
}

// goesAlong: the hand-back has to wait until the section's window, or the list of its keys, is at its next owner.
// Nothing is added to the window any more: the section is closed, and its callers have left.
func (k *manager) goesAlong(rel *release, to requestid.Target) bool {
	bugs := &k.t.cfg.Bugs
	return k.carrier != nil && to.To != 0 && !bugs.HandBackBeforeClose && !bugs.ReopenClosing && !bugs.ForgetBeforeAck &&
		(rel.ops > 1 || k.t.cfg.Window.Used(rel.sec))
}

// heldOf are the keys that a release hands back.
func heldOf(items []storelink.Item) []terms.Key {
	keys := make([]terms.Key, 0, len(items))
	for _, it := range items {
		if it, ok := it.(*returnItem); ok {
			keys = append(keys, it.key)
		}
	}
	return keys
}
