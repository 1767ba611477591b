package sections

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A section is released in these steps:
//
//	shut      block new callers (in memory)
//	guard     wait until current callers have left the arena guard
//	close     close the section permanently (in the arena)
//	pack      read the counters into a parcel (pack.go)
//	transfer  send the deduplication cache to the next owner
//	send      send one OpPack per part of the parcel
//	release   send one OpRelease, in or after the last of those batches, which assigns the section
//	          and its parcel to the next owner (load.go)
//	keep      keep the cache for a while, in case the section returns
//	free      free the keys' memory once the stores have acknowledged everything
//
// If the process dies before the close, nothing has been sent and the next process keeps serving
// the section. If it dies after the close, the next process releases the section again; all these
// operations are idempotent.
//
// If the state machine rejects a part of the parcel as inconsistent, the epoch must not end cleanly. The
// state machine enforces this within a batch, and release.inconsistent across batches.
//
// Sections close in groups of limited keys and request IDs, so that each is unavailable for only a
// few batches, however large the handover. The leader revokes no more than the next owners can load.
const (
	groupKeys     = 64 << 10
	groupRequests = 250_000
	groupSections = 256
	// finalGroupKeys applies to sections without a next owner, which nobody would serve sooner anyway.
	finalGroupKeys = 1 << 20
)

type release struct {
	t     *Table
	sec   terms.Section
	epoch terms.Epoch
	ops   int
	// packed counts the keys in the parcel.
	packed uint64
	// sentTo is the session that has received the request IDs, or 0. OpRelease names it, because a new
	// leader does not know its predecessor's plan.
	sentTo terms.SessionID
	// hurried is true if the transfer of the deduplication cache is skipped to meet the shutdown
	// deadline.
	hurried      bool
	inconsistent atomic.Bool
	// abandoned is set only in tests, when an injected bug resumes serving the section.
	abandoned atomic.Bool
}

// startReleases closes and releases the next group of sections, unless a group is already being
// released. The other sections keep serving until their turn.
func (k *manager) startReleases(ctx context.Context, secs []terms.Section, next map[terms.Section]requestid.Target) {
	if len(secs) == 0 || k.outstanding > 0 {
		return
	}
	keysMax := groupKeys
	if len(next) == 0 {
		keysMax = finalGroupKeys
	}
	n, keys, requests := 0, 0, 0
	for n < len(secs) && n < groupSections {
		keys += int(k.t.cfg.Arena.SectionKeys(secs[n]))
		if !k.tooLateFor(secs[n]) {
			requests += k.t.cfg.Window.SectionEntries(secs[n])
		}
		if n > 0 && (keys > keysMax || requests > groupRequests) {
			break
		}
		n++
	}
	k.closeGroup(ctx, secs[:n], next)
}

func (k *manager) closeGroup(ctx context.Context, secs []terms.Section, next map[terms.Section]requestid.Target) {
	bugs := &k.t.cfg.Bugs
	if !bugs.ReleaseBeforeClose {
		for _, no := range secs {
			k.t.sections[no].shut(Closing)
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
		items := k.packSection(rel)
		rel.ops = len(items)
		k.outstanding += rel.ops
		k.log.Debug("section closed", zap.Uint32("section", uint32(no)), zap.Uint64("epoch", uint64(e)), zap.Uint64("keys", rel.packed))
		if k.tooLateFor(no) {
			k.t.cfg.Count.WindowsUnsent.Add(1)
			k.log.Warn("deduplication cache not transferred: stop_timeout is running out", zap.Uint32("section", uint32(no)))
			rel.hurried = true
		}
		if to := next[no]; !rel.hurried && k.carrier != nil && to.To != 0 && k.t.cfg.Window.Used(no) {
			along = append(along, requestid.Item{Section: no, Target: to, Then: func(reached terms.SessionID) {
				rel.sentTo = reached
				k.submit(items...)
			}})
		} else if k.t.cfg.Queue.Submit(storelink.Release, items...) != nil {
			return
		}
	}
	if len(along) > 0 {
		k.carrier.Carry(along)
	}
}

// tooLateFor reports whether a section's deduplication cache is too large to transfer in the time that
// a shutdown has left. Waiting for the transfer could make it time out, which would cause gaps.
func (k *manager) tooLateFor(no terms.Section) bool {
	cfg := &k.t.cfg
	return cfg.OutOfTime() && cfg.Window.SectionEntries(no) > groupRequests/groupSections
}

// reopen serves a closing section again. This is unsafe and exists only for Bugs.ReopenClosing.
func (k *manager) reopen(rel *release) {
	rel.abandoned.Store(true)
	delete(k.releases, rel.sec)
	k.outstanding -= rel.ops
	k.t.sections[rel.sec].start(rel.epoch)
}

func (k *manager) released(rel *release) {
	if k.releases[rel.sec] != rel {
		return
	}
	k.outstanding -= rel.ops
	log := k.log.With(zap.Uint32("section", uint32(rel.sec)), zap.Uint64("epoch", uint64(rel.epoch)))
	if rel.inconsistent.Load() {
		k.handleInconsistent(rel.sec, log)
		return
	}
	if k.t.cfg.Bugs.ReleaseBeforeClose {
		k.t.sections[rel.sec].shut(Closing)
	}
	log.Debug("section released", zap.Uint64("keys", rel.packed))
	k.t.cfg.Count.Released.Add(1)
	if !rel.hurried {
		k.keep(rel)
	}
	k.forget(rel.sec, rel.epoch)
}

// keep saves a local copy of a released section's deduplication cache, so that this node can still
// detect retries if the leader assigns the section back to it.
func (k *manager) keep(rel *release) {
	if e, _ := k.t.cfg.Window.Parting(rel.sec, k.t.cfg.Window.Now()); e.Since != 0 {
		k.t.stage.Keep(rel.sec, rel.epoch+1, e)
	}
}

const (
	// inconsistentTries is how many consecutive times a release may be rejected as inconsistent
	// before the session is abandoned.
	inconsistentTries = 3
	inconsistentPause = time.Second
)

// handleInconsistent handles a section release that failed because the stores and the arena
// disagree about a key's counter. Forcing the release could persist a wrong number, and giving up
// would leave the section unserved forever.
//
// The release is therefore retried a few times. If it keeps failing, the arena cannot be trusted,
// so the node abandons its session. Each key then gets a gap, as after a machine loss.
func (k *manager) handleInconsistent(no terms.Section, log *zap.Logger) {
	k.releaseTries[no]++
	if k.releaseTries[no] < inconsistentTries {
		log.Error("section stays closed, since the store group's records contradict the arena; its release is tried again", zap.Int("tries", k.releaseTries[no]))
		k.retry.Reset(inconsistentPause)
		return
	}
	log.Error("session abandoned because the store group's records contradict the arena; its sections fail over to other nodes")
	if !k.t.cfg.Abandon(fmt.Sprintf("section %d cannot be released: the store group's records contradict the arena", no)) {
		k.retry.Reset(inconsistentPause)
	}
}

// retryInconsistent forgets the failed section releases, so that the manager starts them again.
func (k *manager) retryInconsistent() {
	for no := range k.releaseTries {
		if rel := k.releases[no]; rel != nil && rel.inconsistent.Load() {
			delete(k.releases, no)
		}
	}
}

func (rel *release) current() bool { return !rel.t.lost.Load() && !rel.abandoned.Load() }

type releaseItem release

// Fill implements storelink.Item.
func (it *releaseItem) Fill(op *state.Op) bool {
	rel := (*release)(it)
	if !rel.current() || rel.inconsistent.Load() {
		return false
	}
	*op = state.Op{Kind: state.OpRelease, Epoch: rel.epoch, Section: rel.sec, Keys: rel.packed, Next: rel.sentTo}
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
		// These rejections are harmless: the section was already released, or this session never
		// owned it.
	default:
		rel.t.log.Error("release refused", zap.Uint32("section", uint32(rel.sec)), zap.Stringer("refusal", res.Refusal))
		rel.inconsistent.Store(true)
	}
	rel.t.manager.event(func(context.Context) { rel.t.manager.released(rel) })
}

// nextOwners returns the intended new owner, if any, of each section that the leader is taking from
// this node.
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
