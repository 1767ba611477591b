package allocsvr

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// Resumption is the part of a start that grows with the keys. It holds the arena's lock, which proves
// that the previous process is dead, and keeps that process's session from expiring while the arena is
// verified.
type Resumption struct {
	log   *zap.Logger
	arena *arena.Arena
	claim *claim // nil if the arena names no session

	// verified is closed once previous and err hold the result of the verification.
	verified chan struct{}
	previous arena.Identity
	err      error
}

// Resume opens the arena, claims its session, and then verifies it in the background. Start does that
// by itself. Call Resume only to do other slow work in between: otherBytes is how much that work reads,
// for which the leader waits longer. Pass the result to Start in Config.Resumption, or close it.
func Resume(cfg Config, otherBytes int64) (*Resumption, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	log := cfg.Logger.With(zap.String("node", cfg.Node))
	a, err := arena.Open(arena.Options{
		Path: cfg.ArenaPath, Cluster: cfg.Cluster, Node: cfg.Node, MaxBytes: cfg.ArenaMaxBytes, HugePages: cfg.ArenaHugePages,
		BootID: cfg.BootID, Region: cfg.Region, Clock: cfg.Clock, Logger: log, Bugs: cfg.Bugs.Arena,
	})
	if err != nil {
		return nil, fmt.Errorf("allocsvr %s: %w", cfg.Node, err)
	}
	r := &Resumption{log: log, arena: a, verified: make(chan struct{})}
	if id, progress, bytes := a.Peek(); id.Session != 0 {
		r.claim = startClaim(&cfg, log, id, progress, allowanceFor(bytes+otherBytes))
		notify.PauseUnless(r.claim.tried, claimWait) // A store that does not answer must not delay the start.
	}
	go r.verify()
	return r, nil
}

func (r *Resumption) verify() {
	defer close(r.verified)
	if r.dropIfStale() {
		return
	}
	r.previous, r.err = r.arena.Previous()
	if !r.dropIfStale() && r.err != nil {
		r.claim.end()
	}
}

// dropIfStale gets rid of an arena that the leader has found stale, because the next leader might not be
// able to tell.
func (r *Resumption) dropIfStale() bool {
	if r.claim.outcome() != claimStale {
		return false
	}
	name, err := r.arena.SetAside()
	r.log.Error(staleArenaMessage, zap.String("file", name), zap.Error(err))
	r.previous, r.err = arena.Identity{}, errors.Join(errors.New("it is a stale copy"), err)
	return true
}

// await returns the session to resume once the arena is verified. It is zero if the node starts empty.
func (r *Resumption) await() arena.Identity {
	<-r.verified
	if r.err != nil && !errors.Is(r.err, arena.ErrNone) {
		r.log.Warn("arena of an earlier process is not used; a new session starts empty", zap.Error(r.err))
	}
	return r.previous
}

// Close gives up the start, and leaves the arena for the next process. It does nothing if the receiver
// is nil.
func (r *Resumption) Close() error {
	if r == nil {
		return nil
	}
	r.claim.end()
	<-r.verified
	return r.arena.Close(errors.Is(r.err, arena.ErrNone))
}
