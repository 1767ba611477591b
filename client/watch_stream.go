package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// silentMax is how long the client waits for a message before it closes a stream. A healthy node
// sends a message every second, and twice as often once it has sent a position.
const (
	silentMax             = 3 * time.Second
	silentMaxWithPosition = silentMax / 2
)

var (
	errSilent      = errors.New("the node's stream has been silent for too long")
	errNodeLeaving = errors.New("the node is about to stop")
	errLeftCluster = errors.New("the node has left the cluster")
	errRestored    = errors.New("the cluster has been restored")
)

// keyStream is a subscription to keys on one node. watchHub.mu guards the fields that change.
type keyStream struct {
	target *watchTarget
	node   *node
	ctx    context.Context
	stop   context.CancelCauseFunc

	// keys has the keys that are still wanted, by their indexes. added is the next index.
	keys  map[uint32]*watchedKey
	added uint64
	// removals lists the indexes that the next edit removes.
	removals []uint32
	// sent counts the requests, and applied those that the node has answered.
	sent, applied uint64
	// editor takes the edits. It is nil until the node has answered the first request.
	editor frames.KeyStream
	// pauseEnds is the earliest time for an edit that is not full. joinsTurn is set if the last edit had joins.
	pauseEnds time.Time
	joinsTurn bool
	// position is where another node can resume the stream, or nil. move has the keys that it is still to get.
	position *seqpb.WatchPosition
	move     *watchMove
	// retired is set once the stream has been closed or is moving. Its end then fails no key.
	retired bool
}

// open starts a stream for keys that have none. If they are the first of a move, it resumes that.
func (t *watchTarget) open(keys []*watchedKey, move *watchMove) {
	h := t.hub
	s := &keyStream{target: t, node: h.c.pool.get(t.addr), keys: make(map[uint32]*watchedKey, len(keys))}
	s.ctx, s.stop = context.WithCancelCause(h.c.base)
	var req *seqpb.WatchKeysRequest
	if move == nil {
		req = s.attach(keys)
	} else {
		s.move, s.position = move, move.position
		req = s.attachResumed(keys)
		req.Resume = move.position
	}
	req.Space, req.User = t.space, t.user
	req.Editable, req.Resumable = true, true
	req.MapVersion = h.c.routes.hub.Load().Map.Version
	t.streams = append(t.streams, s)
	h.streams.Go(func() { s.ended(s.run(req)) })
}

// attach gives keys their indexes, and returns the request that adds them.
func (s *keyStream) attach(keys []*watchedKey) *seqpb.WatchKeysRequest {
	req := &seqpb.WatchKeysRequest{}
	for _, k := range keys {
		k.stream, k.index, k.covered = s, uint32(s.added), false
		s.keys[k.index] = k
		s.added++
		k.key.appendTo(k.id, k.space, &req.Uids, &req.Names)
	}
	s.sent++
	return req
}

// edit sends a request of attach, and tells the node of the keys that were removed.
func (s *keyStream) edit(req *seqpb.WatchKeysRequest) {
	n := min(len(s.removals), removalsMax)
	req.Remove, s.removals = s.removals[:n:n], s.removals[n:]
	editor := s.editor
	s.target.hub.streams.Go(func() {
		if err := editor.Send(req); err != nil {
			s.stop(err)
		}
	})
}

func (s *keyStream) unanswered() bool { return s.applied < s.sent }

func (s *keyStream) detach(k *watchedKey) {
	delete(s.keys, k.index)
	k.stream = nil
}

// detachAll returns the keys in the order in which they were added, so that a seeded run repeats.
func (s *keyStream) detachAll() []*watchedKey {
	keys := make([]*watchedKey, 0, len(s.keys))
	for _, index := range slices.Sorted(maps.Keys(s.keys)) {
		k := s.keys[index]
		k.stream = nil
		keys = append(keys, k)
	}
	s.keys = nil
	return keys
}

// close ends a stream that has no keys.
func (s *keyStream) close() {
	s.retired = true
	s.stop(nil)
}

func (s *keyStream) run(req *seqpb.WatchKeysRequest) error {
	silent := time.AfterFunc(silentMax, func() { s.stop(errSilent) })
	defer silent.Stop()
	return s.target.hub.c.pool.use(s.target.addr, func(c frames.Conn) error {
		stream, err := c.WatchKeys(s.ctx, req)
		if err != nil {
			return err
		}
		defer stream.Close()
		patience := silentMax
		for {
			m, err := stream.Recv()
			if err != nil {
				return err
			}
			silent.Stop() // Waiting for the hub's lock is not the node's silence.
			if err := s.apply(m, stream); err != nil {
				return err
			}
			s.target.hub.c.routes.checkSeedsIfDue(time.Now())
			if m.Position != nil {
				patience = silentMaxWithPosition
			}
			silent.Reset(patience)
		}
	})
}

func (s *keyStream) validate(m *seqpb.KeyValues) error {
	if len(m.Index) != len(m.Current) {
		return fmt.Errorf("%w: %d values of %d keys", errMalformed, len(m.Current), len(m.Index))
	}
	for j, i := range m.Index {
		if uint64(i) >= s.added || terms.Seq(m.Current[j]) > terms.MaxSeq {
			return fmt.Errorf("%w: number %d of key %d of %d", errMalformed, m.Current[j], i, s.added)
		}
	}
	for _, f := range m.Failures {
		if f == nil || uint64(f.Index) >= s.added || f.Code == seqpb.Code_CODE_OK {
			return fmt.Errorf("%w: a failure for an unknown key", errMalformed)
		}
	}
	return nil
}

// apply takes a message, unless any part of it is invalid.
func (s *keyStream) apply(m *seqpb.KeyValues, editor frames.KeyStream) error {
	h := s.target.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := cmp.Or(s.ctx.Err(), s.validate(m)); err != nil { // A stopped stream may be from before a restore.
		return err
	}
	if err := changefeed.Each(m, h.byID.reached); err != nil {
		return fmt.Errorf("%w: %w", errMalformed, err)
	}
	if s.applied == 0 {
		s.learnOfRestore()
	}
	if m.Edits > s.applied {
		s.applied, s.editor = m.Edits, editor
		notify.Ring(h.wake)
	}
	if len(m.Index) > 0 {
		if err := h.c.routes.identity.accept(s.node); err != nil {
			return err
		}
	}
	for j, i := range m.Index {
		if k := s.keys[i]; k != nil {
			k.receive(int64(m.Current[j]), m.Missed > 0)
			// The successor may have passed a change while the key had no value, and could not take it.
			k.covered = k.covered || !s.retired
		}
	}
	if len(m.Failures) > 0 {
		s.fail(m.Failures)
	}
	if s.retired {
		return nil
	}
	return s.applyPosition(m)
}

// learnOfRestore fetches the routes of a new stream's Set, if the stream continues an earlier one. The Set may have been
// restored in between, and the subscription to routes covers only one Set.
func (s *keyStream) learnOfRestore() {
	routes := s.target.hub.c.routes
	t := routes.hub.Load()
	if len(t.Sets) == 1 {
		return
	}
	for _, k := range s.keys {
		if k.seen {
			set, _ := t.Map.Lookup(k.id.Space, k.id.Position())
			routes.refresh(set)
			return
		}
	}
}

// applyPosition follows the values of a message. An error ends the stream.
func (s *keyStream) applyPosition(m *seqpb.KeyValues) error {
	if m.Position != nil {
		s.position = m.Position
	}
	if s.move != nil && (m.Position != nil || len(m.Index) > 0) {
		s.move.retry = nil
	}
	switch {
	case s.applied == 0: // A node that admits none of the first keys lists their failures, and ends the stream.
		s.giveUpPosition()
	case m.Leaving && s.movable():
		s.startMove(&reply{code: seqpb.Code_CODE_UNAVAILABLE, cause: errNodeLeaving})
	case m.Leaving:
		s.stop(errNodeLeaving)
		return errNodeLeaving
	}
	return nil
}

// fail takes the keys that the node has stopped watching.
func (s *keyStream) fail(all []*seqpb.Failure) {
	failures := s.target.hub.newFailures(s.node)
	defer failures.schedule()
	for _, f := range all {
		k := s.keys[f.Index]
		if k == nil {
			continue
		}
		s.detach(k)
		why := &reply{code: f.Code, cause: &status.Failure{Code: f.Code, Message: f.Message}, hint: hintOf(f)}
		failures.add(k, why)
		if f.Code == seqpb.Code_CODE_BUSY {
			s.target.failQueue(failures, why)
		}
	}
}

// ended gives the stream's keys to a move or a retry.
func (s *keyStream) ended(err error) {
	defer s.stop(nil)
	t, h := s.target, s.target.hub
	why := &reply{code: status.CodeOf(err), cause: err}
	switch {
	case h.c.base.Err() != nil:
		return
	case errors.Is(err, io.EOF):
		why.code = seqpb.Code_CODE_UNAVAILABLE
	case s.ctx.Err() != nil:
		why.code, why.cause = seqpb.Code_CODE_UNAVAILABLE, context.Cause(s.ctx)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.retired {
		return
	}
	next, _ := decide(outcome{code: why.code, idempotent: true})
	if next != stepFail && s.movable() {
		s.startMove(why)
		return
	}
	s.giveUpPosition()
	t.forget(s)
	notify.Ring(h.wake)
	if len(s.keys) == 0 {
		return
	}
	failures := h.newFailures(s.node)
	defer failures.schedule()
	for _, k := range s.detachAll() {
		failures.add(k, why)
	}
	if next != stepFail {
		t.failQueue(failures, why)
	}
}
