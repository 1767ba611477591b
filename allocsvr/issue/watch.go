package issue

// Package keywatch holds the watched keys and serves the subscriptions. This file gives it the values of
// keys. watch_monitor.go and watch_feed.go tell it of their changes.

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

// Watch sends the keys' last numbers and then their changes, at most once in intervalMS milliseconds
// (0 selects the default). It returns once this node serves none of the keys.
func (s *Issuer) Watch(keys []terms.Key, intervalMS uint32, to keywatch.Subscriber) error {
	m := s.watches.enter(s)
	defer s.watches.leave()
	return m.index.Subscribe(keys, intervalMS, to)
}

// watches has a monitor, and with it an index, only while there are subscriptions.
type watches struct {
	monitor atomic.Pointer[monitor]

	mu            sync.Mutex
	subscriptions int
}

func (w *watches) enter(s *Issuer) *monitor {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.subscriptions++
	m := w.monitor.Load()
	if m != nil && !m.index.Closed() {
		return m
	}
	if m != nil {
		m.stop()
	}
	m = newMonitor(s)
	w.monitor.Store(m)
	m.stop = notify.Background(context.Background(), m.index.Run, m.run)
	return m
}

func (w *watches) leave() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.subscriptions--
	if w.subscriptions == 0 {
		w.monitor.Swap(nil).stop()
	}
}

// issued wakes the watchers of a key that has got numbers from memory.
func (w *watches) issued(a *Ask) {
	if m := w.monitor.Load(); m != nil {
		m.index.Reached(a.Key, a.Prev()+terms.Seq(a.Count))
	}
}

// advanced wakes the watchers of a key that the stores may have advanced.
func (w *watches) advanced(k terms.Key) {
	if m := w.monitor.Load(); m != nil {
		m.index.Invalidate(k)
	}
}

// moved wakes the watchers of keys that have left this Set, or have come back to it.
func (w *watches) moved(ranges []sets.Range) {
	if m := w.monitor.Load(); m != nil {
		m.noteMoved(ranges)
	}
}

// watchSource implements keywatch.Source with the rules of ReadReady and ReadCold.
type watchSource struct{ *Issuer }

func readsOf(watched []keywatch.Read) []Read {
	reads := make([]Read, len(watched))
	for i := range watched {
		reads[i].Key = watched[i].Key
	}
	return reads
}

// Peek implements keywatch.Source.
func (s watchSource) Peek(watched []keywatch.Read) {
	reads, t := readsOf(watched), s.cfg.Table
	cold := s.ReadReady(reads)
	for i := range reads {
		setOutcome(&watched[i], &reads[i])
	}
	for _, i := range cold {
		w := &watched[i]
		w.Outcome = keywatch.NeedsStores
		if t.ServesExact(w.Key) {
			continue
		}
		switch epoch, obstacle, fail := t.Here(w.Key); {
		case fail != nil:
			w.Outcome, w.Failure = keywatch.Refused, fail
		case epoch == 0:
			w.Outcome, w.Failure = keywatch.Moving, obstacle.Late
		}
	}
}

// Fetch implements keywatch.Source.
func (s watchSource) Fetch(ctx context.Context, watched []keywatch.Read) {
	reads := readsOf(watched)
	storesFailed := false
	// The timeout of 0 makes one attempt. The read itself has no deadline besides that of the connection.
	s.readCold(ctx, reads, s.ReadReady(reads), 0, func(_ context.Context, kind storelink.ReadKind, keys []terms.Key) ([]storelink.ReadResult, error) {
		results, err := s.cfg.Store.Lookup(ctx, kind, keys)
		storesFailed = storesFailed || err != nil
		return results, err
	})
	for i := range reads {
		w := &watched[i]
		setOutcome(w, &reads[i])
		code := status.CodeOf(reads[i].Err)
		if code == seqpb.Code_CODE_BUSY || (code == seqpb.Code_CODE_NOT_READY && storesFailed) {
			w.Outcome = keywatch.NeedsStores
		}
	}
}

func setOutcome(w *keywatch.Read, r *Read) {
	w.Value, w.Failure = r.Value, status.FailureOf(r.Err)
	switch w.Failure {
	case nil:
		w.Outcome = keywatch.Found
	case sections.ErrMoving, sections.ErrNotOwner:
		w.Outcome = keywatch.Moving
	default:
		w.Outcome = keywatch.Refused
	}
}
