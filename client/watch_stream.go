package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// silentMax is how long the client waits for a message before it closes a stream. A healthy node
// sends a message every second.
const silentMax = 3 * time.Second

var (
	errSilent      = errors.New("the node's stream has been silent for too long")
	errLeftCluster = errors.New("the node has left the cluster")
)

// watchEditor is the optional method of a KeyStream. The released interface cannot gain it.
type watchEditor interface {
	Send(*seqpb.WatchKeysRequest) error
}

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
	// editable is set once the node has agreed to edits, which then go to editor.
	editable bool
	editor   watchEditor
	closed   bool
}

func (k *watchedKey) refusedAsBusy() bool {
	return k.retry != nil && k.retry.code == seqpb.Code_CODE_BUSY
}

// open starts a stream for keys that have none.
func (t *watchTarget) open(keys []*watchedKey) {
	h := t.hub
	s := &keyStream{target: t, node: h.c.pool.get(t.addr), keys: make(map[uint32]*watchedKey, len(keys))}
	s.ctx, s.stop = context.WithCancelCause(h.c.base)
	req := s.attach(keys)
	req.Space, req.User, req.Editable = t.space, t.user, true
	req.MapVersion = h.c.routes.hub.Load().Map.Version
	t.streams = append(t.streams, s)
	h.streams.Go(func() { s.ended(s.run(req)) })
}

// attach gives keys their indexes, and returns the request that adds them.
func (s *keyStream) attach(keys []*watchedKey) *seqpb.WatchKeysRequest {
	req := &seqpb.WatchKeysRequest{}
	for _, k := range keys {
		k.stream, k.index = s, uint32(s.added)
		s.keys[k.index] = k
		s.added++
		k.key.appendTo(k.id, k.space, &req.Uids, &req.Names)
	}
	s.sent++
	return req
}

// edit adds keys, and tells the node of those that were removed.
func (s *keyStream) edit(keys []*watchedKey) {
	req := s.attach(keys)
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
	s.closed = true
	s.stop(nil)
}

func (s *keyStream) run(req *seqpb.WatchKeysRequest) error {
	silent := time.AfterFunc(silentMax, func() { s.stop(errSilent) })
	defer silent.Stop()
	return s.target.hub.c.pool.use(s.target.addr, func(c Conn) error {
		stream, err := c.WatchKeys(s.ctx, req)
		if err != nil {
			return err
		}
		defer stream.Close()
		editor, _ := stream.(watchEditor)
		for {
			m, err := stream.Recv()
			if err != nil {
				return err
			}
			silent.Stop() // Waiting for the hub's lock is not the node's silence.
			if err := s.apply(m, editor); err != nil {
				return err
			}
			silent.Reset(silentMax)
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
func (s *keyStream) apply(m *seqpb.KeyValues, editor watchEditor) error {
	h := s.target.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := s.validate(m); err != nil {
		return err
	}
	if applied := max(1, m.Edits); applied > s.applied {
		s.applied, s.editable, s.editor = applied, m.Edits > 0 && editor != nil, editor
		notify.Ring(h.wake)
	}
	for j, i := range m.Index {
		if k := s.keys[i]; k != nil {
			k.receive(int64(m.Current[j]), m.Missed > 0)
		}
	}
	if len(m.Failures) > 0 {
		s.fail(m.Failures)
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

// ended gives the stream's keys to a retry.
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
	if s.closed {
		return
	}
	t.streams = slices.DeleteFunc(t.streams, func(other *keyStream) bool { return other == s })
	notify.Ring(h.wake)
	if len(s.keys) == 0 {
		return
	}
	failures := h.newFailures(s.node)
	defer failures.schedule()
	failures.several = s.added > 1
	for _, k := range s.detachAll() {
		failures.add(k, why)
	}
	if next, _ := decide(outcome{code: why.code, idempotent: true}); next != stepFail {
		t.failQueue(failures, why)
	}
}
