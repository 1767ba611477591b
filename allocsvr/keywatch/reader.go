package keywatch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// One goroutine reads from the stores for all subscriptions, a piece at a time. Its pieces are bulk work,
// so they give way to callers. A key keeps its place until it has been read, however long that takes.

const (
	// turnKeys is how many keys a subscription adds to a piece before the next one has its turn.
	turnKeys = 64
	// A piece is halved if the stores fail to answer it within slowPiece, so that it does not time out
	// on a slow disk. It is doubled if they need less than half of that.
	slowPiece                      = 400 * time.Millisecond
	pieceKeysMin, pieceKeysAtFirst = 32, 256
	// retryPause follows a piece that the stores did not answer, for example during an election.
	retryPause = 20 * time.Millisecond
)

// readQueue is the part of a subscription that it shares with the reader. subscription.mu guards it.
type readQueue struct {
	// A key that is in urgent may also be in unread. watcher.queued tells whether it has been taken.
	urgent, unread []*watcher
	// hasTurn is set while the subscription is in reader.turns.
	hasTurn bool
	results []result
}

type result struct {
	watcher *watcher
	// round is that of the watcher when the read began.
	round uint32
	Read
}

type reader struct {
	source   Source
	throttle *admission.Throttle
	wake     chan struct{}

	mu sync.Mutex
	// turns lists the subscriptions that have queued keys.
	turns []*subscription
}

// enqueue gives keys to the reader.
func (s *subscription) enqueue(watchers []*watcher) {
	if len(watchers) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// Keys that come and go must not pile up while the reader is slow.
	if len(s.urgent)+len(s.unread) > 4*len(s.watchers)+messageKeys {
		s.urgent = slices.DeleteFunc(s.urgent, (*watcher).needsNoRead)
		s.unread = slices.DeleteFunc(s.unread, (*watcher).needsNoRead)
	}
	for _, w := range watchers {
		switch {
		case w.queued:
		case w.hurried && !w.told:
			s.urgent = append(s.urgent, w)
		default:
			s.unread = append(s.unread, w)
		}
		w.queued = true
	}
	s.askForTurn()
}

// The caller must hold s.mu.
func (s *subscription) askForTurn() {
	if !s.hasTurn {
		s.hasTurn = true
		s.x.reader.giveTurn(s)
	}
}

// hurry moves a queued key to the front.
func (s *subscription) hurry(w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.queued && !w.hurried {
		w.hurried = true
		s.urgent = append(s.urgent, w)
	}
}

func (w *watcher) needsNoRead() bool { return w.gone || !w.queued }

// takeTurn appends queued keys to a piece, up to the given length.
func (s *subscription) takeTurn(piece []*watcher, length int) []*watcher {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, queue := range []*[]*watcher{&s.urgent, &s.unread} {
		for len(*queue) > 0 && len(piece) < length {
			w := (*queue)[0]
			*queue = (*queue)[1:]
			if !w.needsNoRead() {
				w.queued, w.readRound = false, w.round
				piece = append(piece, w)
			}
		}
	}
	s.hasTurn = len(s.urgent)+len(s.unread) > 0
	if s.hasTurn {
		s.x.reader.giveTurn(s)
	} else {
		s.urgent, s.unread = nil, nil
	}
	return piece
}

// answer takes the result of a read. A key that the stores did not answer is the next to be read again.
func (s *subscription) answer(w *watcher, r *Read) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Outcome != NeedsStores {
		s.results = append(s.results, result{w, w.readRound, *r})
		notify.Ring(s.wake)
		return
	}
	w.queued = true
	s.urgent = append(s.urgent, w)
	s.askForTurn()
}

func (r *reader) giveTurn(s *subscription) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turns = append(r.turns, s)
	notify.Ring(r.wake)
}

// nextTurn returns nil if no key is queued.
func (r *reader) nextTurn() *subscription {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.turns) == 0 {
		return nil
	}
	s := r.turns[0]
	r.turns[0], r.turns = nil, r.turns[1:]
	return s
}

// awaitWork returns false once ctx has ended.
func (r *reader) awaitWork(ctx context.Context) bool {
	for ctx.Err() == nil {
		r.mu.Lock()
		busy := len(r.turns) > 0
		r.mu.Unlock()
		if busy {
			return true
		}
		select {
		case <-r.wake:
		case <-ctx.Done():
		}
	}
	return false
}

func (r *reader) run(ctx context.Context) {
	size := pieceKeysAtFirst
	for r.awaitWork(ctx) {
		permit, err := r.throttle.Enter(ctx, size)
		if err != nil {
			return
		}
		began := time.Now()
		keys, answered := r.readPiece(ctx, permit.Keys)
		took := time.Since(began)
		permit.Done()
		switch {
		case !answered || took > slowPiece:
			size = max(pieceKeysMin, permit.Keys/2)
		case keys == size && took < slowPiece/2:
			size = min(2*size, admission.PieceKeys)
		}
		if !answered {
			notify.Pause(ctx, retryPause)
		}
	}
}

// readPiece reads up to limit keys. It returns their number, and whether the stores answered all of them.
func (r *reader) readPiece(ctx context.Context, limit int) (keys int, answered bool) {
	var piece []*watcher
	for len(piece) < limit {
		s := r.nextTurn()
		if s == nil {
			break
		}
		piece = s.takeTurn(piece, min(limit, len(piece)+turnKeys))
	}
	if len(piece) == 0 {
		return 0, true
	}
	reads := readsOf(piece)
	r.source.Fetch(ctx, reads)
	answered = true
	for i, w := range piece {
		w.sub.answer(w, &reads[i])
		answered = answered && reads[i].Outcome != NeedsStores
	}
	return len(piece), answered
}
