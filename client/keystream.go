package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// silentMax is how long the client waits for a message before it closes a stream. A healthy node
// sends a message every second.
const silentMax = 3 * time.Second

// keyStream is a subscription to some of the watched keys on one node. Fields that are shared with
// other goroutines are guarded by keyWatch.mu.
type keyStream struct {
	streamTarget
	w    *keyWatch
	node *node
	ctx  context.Context
	stop context.CancelFunc
	keys []int // indices into keyWatch.keys, in request order
	left int   // number of keys still attached to this stream
}

// start opens one stream for the given keys, which must not have a stream yet. The caller must hold
// w.mu.
func (w *keyWatch) start(to streamTarget, keys []int) {
	s := &keyStream{streamTarget: to, w: w, node: w.c.pool.get(to.addr), keys: keys, left: len(keys)}
	s.ctx, s.stop = context.WithCancel(w.ctx)
	req := &seqpb.WatchKeysRequest{Space: to.space}
	for _, i := range keys {
		k := &w.keys[i]
		k.stream = s
		k.key.appendTo(k.id, &k.space, &req.Uids, &req.Names)
	}
	w.streams[s] = struct{}{}
	w.wg.Go(func() { s.run(req) })
}

func (s *keyStream) run(req *seqpb.WatchKeysRequest) {
	defer s.stop()
	silent := time.AfterFunc(silentMax, s.stop)
	defer silent.Stop()
	err := s.w.c.pool.use(s.addr, func(c Conn) error {
		stream, err := c.WatchKeys(s.ctx, req)
		if err != nil {
			return err
		}
		defer stream.Close()
		for {
			m, err := stream.Recv()
			if err != nil {
				return err
			}
			silent.Reset(silentMax)
			if err := s.apply(m); err != nil {
				return err
			}
		}
	})
	s.ended(err)
}

// apply records the counter values in a stream message, after validating the whole message. It also
// accepts values for keys that have since moved to another stream.
func (s *keyStream) apply(m *seqpb.KeyValues) error {
	if len(m.Index) != len(m.Current) {
		return fmt.Errorf("%w: %d values of %d keys", errMalformed, len(m.Current), len(m.Index))
	}
	for j, i := range m.Index {
		if int(i) >= len(s.keys) || terms.Seq(m.Current[j]) > terms.MaxSeq {
			return fmt.Errorf("%w: number %d of key %d of %d", errMalformed, m.Current[j], i, len(s.keys))
		}
	}
	for _, f := range m.Failures {
		if f == nil || int(f.Index) >= len(s.keys) || f.Code == seqpb.Code_CODE_OK {
			return fmt.Errorf("%w: a failure for an unknown key", errMalformed)
		}
	}
	w := s.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.missed = w.missed || m.Missed > 0
	for j, i := range m.Index {
		k := &w.keys[s.keys[i]]
		back := k.stream == s && k.markWatched()
		v := int64(m.Current[j])
		if k.seen && v <= k.value && !back {
			continue
		}
		k.value, k.seen = max(k.value, v), true
		if k.dirty {
			w.missed = true
			continue
		}
		k.dirty = true
		w.dirty = append(w.dirty, s.keys[i])
	}
	for _, f := range m.Failures {
		if i := s.keys[f.Index]; w.keys[i].stream == s {
			w.leave(i, &reply{
				code: f.Code, cause: &status.Failure{Code: f.Code, Message: f.Message},
				hint: hintOf(f),
			})
		}
	}
	if len(w.dirty) > 0 {
		notify.Ring(w.news)
	}
	if len(m.Failures) > 0 {
		notify.Ring(w.wake)
	}
	return nil
}

func (s *keyStream) ended(err error) {
	w := s.w
	if w.ctx.Err() != nil {
		return
	}
	code := status.CodeOf(err)
	switch {
	case errors.Is(err, io.EOF):
		code = seqpb.Code_CODE_UNAVAILABLE
	case s.ctx.Err() != nil:
		code, err = seqpb.Code_CODE_UNAVAILABLE, errSilent
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, i := range s.keys {
		if w.keys[i].stream == s {
			w.leave(i, &reply{code: code, cause: err})
		}
	}
	delete(w.streams, s)
	notify.Ring(w.wake)
}
