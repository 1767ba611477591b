package testenv

import (
	"math/rand/v2"
	"sync"
)

// SharedRand returns a seeded generator that several goroutines may use. Its lock orders them, which
// can hide a data race from the detector: in a test for races, give each goroutine its own generator.
func SharedRand(seed uint64) *rand.Rand {
	return rand.New(&lockedSource{source: rand.NewPCG(seed, 0)})
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
