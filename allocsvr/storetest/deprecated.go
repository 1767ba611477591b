package storetest

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Gaps returns the declared gaps of a key.
//
// Deprecated: Use ReadGaps of a connection to the store.
func (s *Store) Gaps(k terms.Key) []state.Gap {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Keys.Gaps(k)
}
