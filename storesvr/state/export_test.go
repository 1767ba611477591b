package state

import "github.com/seqsvr/seqsvr/internal/terms"

// These internals are exported to package state_test. The tests are external because they import
// codec, which imports this package.

const (
	SessionsSkipped = sessionsSkipped
	EpochsSkipped   = epochsSkipped
	EventTextMax    = eventTextMax
)

func (s *State) AdmitKey(k terms.Key) Refusal {
	if s.Bugs.ReserveOutsideRanges {
		return OK
	}
	return s.admitKey(k)
}

func (s *State) ValidKey(k terms.Key) bool { return s.validKey(k) }

func (e *Events) Bytes() (n int) {
	for i := range e.List {
		n += e.List[i].size()
	}
	return n
}

func (s *State) Join(kr KeyedRecord) { s.mergeRecord(&kr) }
