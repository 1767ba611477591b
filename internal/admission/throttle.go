package admission

import (
	"context"
	"slices"
	"sync"
	"time"
)

// This file paces the work at the stores that no caller is waiting for: gap recording,
// quiet keys, evictions, switches, imports and migrations.
//
// All of it follows one rule. A job takes its keys through a Throttle in pieces, and the Throttle bounds the
// keys in flight. While callers wait for the stores, the bound shrinks to one small piece, and a rest
// follows each piece. The work never stops altogether, and jobs take turns.

const (
	// AdvanceKeys is the size from which an advance counts as bulk work, as those of an import do.
	AdvanceKeys = 128
	// PieceKeys is the size of the largest piece, which fills one Raft entry.
	PieceKeys = 4096
	// IdleKeys bounds the keys in flight. It lets the stores write one piece while others are on their way.
	IdleKeys = 4 * PieceKeys
	// BusyKeys replaces both limits while callers wait. A caller's commit then takes a few milliseconds
	// longer at most.
	BusyKeys = 1024
	// busyFor is how long the Throttle gives way after a caller has waited.
	busyFor = time.Second
	// The rest is restShare times as long as the piece took, up to restMax. A piece that takes longer
	// has mostly waited for a disk or a network, which costs callers nothing.
	restShare = 3
	restMax   = 25 * time.Millisecond
)

// Throttle bounds the bulk work of one process. The zero value is ready, and is safe for concurrent use.
type Throttle struct {
	mu        sync.Mutex
	busyUntil time.Time
	// flying counts the keys of the pieces that are in flight or resting.
	flying  int
	waiting []*Piece
}

// Piece is the permission to send some keys.
type Piece struct {
	// Keys is at least 1, and at most what the job asked for.
	Keys int

	throttle *Throttle
	began    time.Time
	admitted chan struct{}
}

// NoteCallers records that callers are waiting for the stores.
func (g *Throttle) NoteCallers() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.busyUntil = time.Now().Add(busyFor)
}

// Busy reports whether callers have just waited for the stores.
func (g *Throttle) Busy() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Now().Before(g.busyUntil)
}

// Enter waits until a job with the given number of keys left may send a piece of them. It fails only
// if ctx ends while it waits.
func (g *Throttle) Enter(ctx context.Context, keys int) (*Piece, error) {
	p := &Piece{Keys: max(1, keys), throttle: g, admitted: make(chan struct{})}
	g.mu.Lock()
	g.waiting = append(g.waiting, p)
	g.admit()
	g.mu.Unlock()
	select {
	case <-p.admitted:
		return p, nil
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	at := slices.Index(g.waiting, p)
	if at < 0 {
		return p, nil
	}
	g.waiting = slices.Delete(g.waiting, at, at+1)
	g.admit()
	return nil, ctx.Err()
}

// admit lets the waiting pieces go in order, as far as they fit. The caller must hold g.mu.
func (g *Throttle) admit() {
	now := time.Now()
	limit := IdleKeys
	if now.Before(g.busyUntil) {
		limit = BusyKeys
	}
	for len(g.waiting) > 0 {
		p := g.waiting[0]
		keys := min(p.Keys, PieceKeys, limit)
		if g.flying+keys > limit {
			return
		}
		g.waiting = g.waiting[1:]
		g.flying += keys
		p.Keys, p.began = keys, now
		close(p.admitted)
	}
}

// Done must be called once, when the stores have answered the piece or it has failed. It does not block.
func (p *Piece) Done() {
	rest := min(restShare*time.Since(p.began), restMax)
	if rest > 0 && p.throttle.Busy() {
		time.AfterFunc(rest, p.leave)
		return
	}
	p.leave()
}

func (p *Piece) leave() {
	p.throttle.mu.Lock()
	defer p.throttle.mu.Unlock()
	p.throttle.flying -= p.Keys
	p.throttle.admit()
}

// EachPiece passes items of one key each to send, a piece at a time. The send function must wait for the
// stores' answer. It stops at the first error.
func EachPiece[T any](ctx context.Context, g *Throttle, items []T, send func([]T) error) error {
	for len(items) > 0 {
		p, err := g.Enter(ctx, len(items))
		if err != nil {
			return err
		}
		err = send(items[:p.Keys])
		p.Done()
		if err != nil {
			return err
		}
		items = items[p.Keys:]
	}
	return nil
}
