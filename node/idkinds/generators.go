package idkinds

import (
	"context"
	"fmt"

	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/ids/counter"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// These limit how many ID generators of each kind a node keeps in memory. Generators of time slot
// IDs have a lower limit, because each takes 7 MB.
const (
	namedMax          = 1024
	namedTimeSlotsMax = 16
)

// generatorKey includes the cluster, because an AllocSvr that joins a rebuilt cluster must not use its old reservations.
type generatorKey struct{ cluster, kind, space, name string }

type running struct {
	*Generator
	used uint64
}

// evict closes the least recently used generator of a kind if there are too many. The caller holds s.mu.
func (s *Service) evict(kind string) {
	room := namedMax
	if kind == "timeslot" {
		room = namedTimeSlotsMax
	}
	var oldest generatorKey
	for at, g := range s.generators {
		if at.kind != kind || at.name == DefaultName {
			continue
		}
		if room--; oldest == (generatorKey{}) || g.used < s.generators[oldest].used {
			oldest = at
		}
	}
	if room < 0 {
		s.generators[oldest].Close()
		delete(s.generators, oldest)
	}
}

func (s *Service) generator(ctx context.Context, kind Kind, at generatorKey) (*Generator, error) {
	if kind.Local {
		return kind.Start(ctx, nil, "")
	}
	c, err := s.client(ctx)
	if err != nil {
		return nil, err
	}
	at.cluster = c.Routes().ClusterID
	if g, err := s.started(at); g != nil || err != nil {
		return g, err
	}
	select {
	case s.starting <- struct{}{}:
		defer func() { <-s.starting }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if g, err := s.started(at); g != nil || err != nil {
		return g, err
	}
	if sp, ok := c.Routes().Space(at.space); !ok || sp.Kind != terms.KindName {
		return nil, fmt.Errorf("%w space %.40q: ID counters need an existing space of names", ids.ErrInvalid, at.space)
	}
	g, err := kind.Start(ctx, counter.Of(c, at.space), at.name)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.generators == nil {
		g.Close()
		return nil, ids.ErrClosed
	}
	s.uses++
	s.generators[at] = &running{g, s.uses}
	s.evict(at.kind)
	return g, nil
}

// started returns an existing generator and marks it as recently used. It returns nil if there is
// none.
func (s *Service) started(at generatorKey) (*Generator, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.generators == nil {
		return nil, ids.ErrClosed
	}
	g := s.generators[at]
	if g == nil {
		return nil, nil
	}
	s.uses++
	g.used = s.uses
	return g.Generator, nil
}
