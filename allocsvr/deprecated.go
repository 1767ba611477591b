package allocsvr

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Deprecated: Use sections.SpaceSteps.
type SpaceSteps = sections.SpaceSteps

// Deprecated: Use Local().AllocOne.
func (s *Server) AllocOne(ctx context.Context, key terms.Key, n uint32, requestID *[issue.IDBytes]byte) (Result, error) {
	return s.Local().AllocOne(ctx, key, n, requestID)
}

// Deprecated: Use Local().AllocEach.
func (s *Server) AllocEach(ctx context.Context, asks []Ask, wait time.Duration) {
	s.Local().AllocEach(ctx, asks, wait)
}

// Deprecated: Use Local().AllocReady.
func (s *Server) AllocReady(asks []Ask) (waiting int) { return s.Local().AllocReady(asks) }

// Deprecated: Use Local().CurrentEach.
func (s *Server) CurrentEach(ctx context.Context, reads []Read, wait time.Duration) {
	s.Local().CurrentEach(ctx, reads, wait)
}

// Deprecated: Use Local().CurrentReady.
func (s *Server) CurrentReady(reads []Read) (waiting int) { return s.Local().CurrentReady(reads) }

// Deprecated: Use Stats().LeaseRemaining.
func (s *Server) Remaining() time.Duration { return s.session.Remaining() }

// CurrentOne returns the last number issued for a key.
//
// Deprecated: Use Local().CurrentEach.
func (s *Server) CurrentOne(ctx context.Context, key terms.Key) (terms.Seq, error) {
	if _, err := s.awaitServing(func() context.Context { return ctx }, s.cfg.MaxWait); err != nil {
		return 0, err
	}
	reads := []Read{{Key: key}}
	s.Local().CurrentEach(ctx, reads, s.cfg.MaxWait)
	return reads[0].Value, reads[0].Err
}

// Deprecated: Use Routes().Load().Spaces.
func (s *Server) Spaces() []terms.Space { return s.Routes().Load().Spaces }

// Space finds a key space by name.
//
// Deprecated: Use Routes().Load().Spaces.
func (s *Server) Space(name string) (terms.Space, error) {
	sv, err := s.currentServing()
	if err != nil {
		return terms.Space{}, err
	}
	space, ok := sv.Spaces().Named(name)
	if !ok {
		return terms.Space{}, invalid("there is no space %q", name)
	}
	return space, nil
}
