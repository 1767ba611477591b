// Package random provides independent, seeded random streams for the parts of a simulated run.
package random

import (
	"math/rand/v2"
	"time"
)

// Source is a stream of random numbers for one purpose: a message, a client or the fault schedule.
// Each Source depends only on the seed and its purpose, so goroutine scheduling does not affect its
// values.
type Source struct{ pcg rand.PCG }

// Hash returns the FNV-1a hash of a name, which is the same in every process.
func Hash(name string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(name) {
		h = (h ^ uint64(name[i])) * 1099511628211
	}
	return h
}

func New(seed, purpose, number uint64) Source {
	var s Source
	s.pcg.Seed(seed*0x9e3779b97f4a7c15+purpose, number*0xbf58476d1ce4e5b9+1)
	return s
}

// Chance returns true with probability p.
func (s *Source) Chance(p float64) bool {
	return p > 0 && float64(s.pcg.Uint64()>>11)/(1<<53) < p
}

// Below returns a uniformly distributed integer in [0, n).
func (s *Source) Below(n int) int {
	if n <= 0 {
		return 0
	}
	return int(s.pcg.Uint64() % uint64(n))
}

// Between returns a uniformly distributed duration in [lo, hi].
func (s *Source) Between(lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(s.pcg.Uint64()%uint64(hi-lo+1))
}

// Within returns a uniformly distributed float between lo and hi.
func (s *Source) Within(lo, hi float64) float64 {
	return lo + (hi-lo)*float64(s.pcg.Uint64()>>11)/(1<<53)
}
