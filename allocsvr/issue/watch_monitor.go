package issue

// Every way in which a watched key can change, or stop being served here, reaches the index:
//
//	an allocation from memory       Reached, from take and takeAfterGap
//	a commit in an exact space      Reached, from the feed (watch_feed.go)
//	a feed that starts or restarts  Invalidate for the keys of exact spaces
//	an advance at the owner         Invalidate for the key
//	a handover or a takeover        Invalidate for the section's keys in ordinary spaces
//	a migration                     Invalidate for the range
//	a restore                       Invalidate for the keys of exact spaces
//	a switch or a drop              Invalidate for the space
//	an expired lease                Invalidate for the keys of ordinary spaces, whose reads then fail
//	a node that stays cut off       Close
//
// An eviction changes no value, so it is not listed.

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

const (
	// leaseCheck is the time between two looks at the lease, whose end has no signal.
	leaseCheck = 250 * time.Millisecond
	// cutOffMax is how long the watches of exact spaces outlast the lease, so that a long election does
	// not make them read their keys again.
	cutOffMax = 1500 * time.Millisecond
)

var (
	errWatchCutOff = status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node cannot reach the leader of the stores; watch on another node")
	errSessionOver = status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node's session has ended; watch on another node")
)

// A monitor follows the sections, spaces, routes and lease of a node that has subscriptions.
type monitor struct {
	s     *Issuer
	index *keywatch.Index
	stop  func()

	// These fields are the state at the last look, and belong to the monitor's goroutine. No section
	// returns to an earlier state, and no space either, so a comparison misses nothing.
	sections []sectionState
	spaces   []terms.Space
	origin   string
	// expiredAt is when the lease was found to have expired, and is zero while it is valid.
	expiredAt time.Time
	// stopFeed is nil while no key of an exact space is watched.
	stopFeed func()

	mu    sync.Mutex
	moved []sets.Range
	wake  chan struct{}
}

type sectionState struct {
	phase sections.State
	epoch terms.Epoch
}

func stateOf(sec *sections.Section) sectionState {
	phase, epoch := sec.State()
	return sectionState{phase, epoch}
}

// newMonitor takes its first look before any key is read.
func newMonitor(s *Issuer) *monitor {
	t := s.cfg.Table
	m := &monitor{s: s, spaces: t.Spaces().All(), sections: make([]sectionState, len(t.All())), wake: make(chan struct{}, 1)}
	for i := range m.sections {
		m.sections[i] = stateOf(&t.All()[i])
	}
	m.origin, _ = t.History()
	m.index = keywatch.New(keywatch.Config{
		Sections: len(m.sections), Source: watchSource{s}, Feed: watchFeed{m},
		Throttle: t.Throttle(), Watched: &s.cfg.Count.Watched,
	})
	return m
}

func (m *monitor) noteMoved(ranges []sets.Range) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.moved = append(m.moved, ranges...)
	notify.Ring(m.wake)
}

func (m *monitor) run(ctx context.Context) {
	defer m.runFeed(ctx, false)
	tick := time.NewTicker(leaseCheck)
	defer tick.Stop()
	for {
		news := m.s.cfg.News()
		if err := m.checkSession(); err != nil {
			m.index.Close(err)
			return
		}
		origin, histories := m.s.histories()
		m.checkOrigin(origin)
		m.checkSpaces(ctx)
		m.checkSections()
		m.checkRanges()
		m.index.SetHistories(histories)
		select {
		case <-news:
		case <-m.wake:
		case <-m.index.SpacesChanged():
		case <-tick.C:
		case <-m.s.cfg.Stopping:
		case <-ctx.Done():
			return
		}
	}
}

// checkSession returns an error if no key can be watched any longer.
func (m *monitor) checkSession() error {
	switch {
	case m.s.stopping():
		return sections.ErrStopping
	case m.s.cfg.Table.Lost():
		return errSessionOver
	case m.s.cfg.Store.Alive():
		m.expiredAt = time.Time{}
	case m.expiredAt.IsZero():
		m.expiredAt = time.Now()
		m.index.InvalidateAll(m.ordinary)
	case time.Since(m.expiredAt) >= cutOffMax:
		return errWatchCutOff
	}
	return nil
}

func (m *monitor) exact(k terms.Key) bool    { return m.s.cfg.Table.Spaces().Exact(k) }
func (m *monitor) ordinary(k terms.Key) bool { return !m.exact(k) }

// checkOrigin covers a stream that resumed before this node had learned of a restore.
func (m *monitor) checkOrigin(origin string) {
	if origin != m.origin {
		m.origin = origin
		m.index.InvalidateAll(m.exact)
	}
}

func (m *monitor) checkSpaces(ctx context.Context) {
	before := m.spaces
	m.spaces = m.s.cfg.Table.Spaces().All()
	watched, needsFeed := m.index.Spaces(), false
	for _, sp := range m.spaces {
		if watched[sp.ID] == 0 {
			continue
		}
		needsFeed = needsFeed || sp.Exact
		unchanged := slices.ContainsFunc(before, func(old terms.Space) bool {
			return old.ID == sp.ID && old.SwitchedMS == sp.SwitchedMS && old.Dropped == sp.Dropped
		})
		if !unchanged {
			m.index.InvalidateAll(func(k terms.Key) bool { return k.Space == sp.ID })
		}
	}
	m.runFeed(ctx, needsFeed)
}

// runFeed starts or stops the feed.
func (m *monitor) runFeed(ctx context.Context, wanted bool) {
	if !wanted && m.stopFeed != nil {
		m.stopFeed()
		m.stopFeed = nil
	}
	if wanted && m.stopFeed == nil {
		m.stopFeed = notify.Background(ctx, m.followFeed)
	}
}

func (m *monitor) checkSections() {
	all := m.s.cfg.Table.All()
	for i := range all {
		if now := stateOf(&all[i]); now != m.sections[i] {
			m.sections[i] = now
			m.index.InvalidateSection(all[i].No(), m.ordinary)
		}
	}
}

func (m *monitor) checkRanges() {
	m.mu.Lock()
	moved := m.moved
	m.moved = nil
	m.mu.Unlock()
	if len(moved) == 0 {
		return
	}
	m.index.InvalidateAll(func(k terms.Key) bool {
		return slices.ContainsFunc(moved, func(r sets.Range) bool { return r.Contains(k.Space, k.Position()) })
	})
}
