package moves

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// progress is the state of a migration that only its coordinator knows.
type progress struct {
	mu     sync.Mutex
	phase  string
	reason string
	began  time.Time
	// The number of keys migrated before this leader took over. They do not count toward the
	// reported migration rate.
	first uint64
	// total is the estimated number of keys in the migration, or 0 while it is unknown.
	total uint64
}

func (p *progress) note(change func(*progress)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(p)
}

func (p *progress) state(phase string) { p.note(func(p *progress) { p.phase = phase }) }

// failed records an error. It returns false if the same error was already recorded.
func (p *progress) failed(err error) (news bool) {
	p.note(func(p *progress) { news, p.reason = p.reason != err.Error(), err.Error() })
	return news
}

// Statuses returns the status of one migration, or of all migrations if id is 0.
func (svc *Service) Statuses(id sets.MoveID) (out []*seqpb.MoveStatus, err error) {
	var moves []sets.Move
	var spaces []terms.Space
	if err := svc.group.Read(func(st *state.State) {
		moves, spaces = slices.Clone(st.Meta.Directory.Moves), st.Meta.Spaces()
	}); err != nil {
		return nil, err
	}
	for i := range moves {
		if m := &moves[i]; id == 0 || m.ID == id {
			out = append(out, svc.moveStatus(m, spaces))
		}
	}
	if id != 0 && len(out) == 0 {
		return nil, status.Invalidf("%v", sets.RefuseUnknownMove(id))
	}
	return out, nil
}

func (svc *Service) statusOf(id sets.MoveID) (*seqpb.MoveStatus, error) {
	moves, err := svc.Statuses(id)
	if err != nil {
		return nil, err
	}
	return moves[0], nil
}

func (svc *Service) moveStatus(m *sets.Move, spaces []terms.Space) *seqpb.MoveStatus {
	s := &seqpb.MoveStatus{
		Id: uint64(m.ID), From: m.From, To: m.To, Ranges: sets.Texts(m.Ranges, spaces), Moved: sets.Texts(m.Moved(), spaces),
		State: m.State.String(), Reason: validReason(m.Reason), Keys: m.Keys, Parts: m.Parts, Checksum: fmt.Sprintf("%016x", m.Checksum),
		FrozenMaxMs: m.Frozen.MaxMS(), FrozenP99Ms: m.Frozen.P99MS(), StartedMs: uint64(m.StartedMS), EndedMs: uint64(m.EndedMS),
	}
	if m.Over() {
		if m.State == sets.MoveDone {
			s.KeysTotal = m.Keys
		}
		if d := m.EndedMS - m.StartedMS; d > 0 {
			s.KeysPerSecond = float64(m.Keys) * 1000 / float64(d)
		}
		return s
	}
	if m.State == sets.MoveRunning {
		s.State = "prepare"
		if m.PartState == sets.PartCommitted {
			s.State = "committed"
		}
	}
	if p, ok := svc.driven.Load(m.ID); ok {
		p.(*progress).addTo(m, s)
	}
	return s
}

func (p *progress) addTo(m *sets.Move, s *seqpb.MoveStatus) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.State == sets.MoveRunning {
		s.State = p.phase
	}
	if p.reason != "" {
		s.Reason = strings.ToValidUTF8(p.reason, "?")
	}
	s.KeysTotal = p.total
	if secs := time.Since(p.began).Seconds(); secs > 0 && m.Keys > p.first {
		s.KeysPerSecond = float64(m.Keys-p.first) / secs
	}
	if s.KeysPerSecond > 0 && p.total > m.Keys && p.reason == "" && m.State == sets.MoveRunning {
		s.EtaSeconds = float64(p.total-m.Keys) / s.KeysPerSecond
	}
}
