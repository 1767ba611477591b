package testenv

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
)

// Seed returns a test's own seed n, shifted by SEQ_SEED. The default, 1, leaves n unchanged.
func Seed(n uint64) uint64 {
	text := os.Getenv("SEQ_SEED")
	if text == "" {
		return n
	}
	seed, err := strconv.ParseUint(text, 10, 63)
	if err != nil || seed == 0 {
		panic(fmt.Sprintf("SEQ_SEED is %q: want a positive integer", text))
	}
	return n + seed - 1
}

// Rand returns a generator for one goroutine, seeded by [Seed]. Each stream is another sequence.
func Rand(seed, stream uint64) *rand.Rand {
	return rand.New(rand.NewPCG(Seed(seed), stream))
}

// RandomBytes returns n bytes from a generator that [Seed] seeds.
func RandomBytes(seed uint64, n int) []byte {
	random := Rand(seed, 0)
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(random.Uint64())
	}
	return b
}

// SharedRand returns a seeded generator that several goroutines may use. Its lock orders them, which
// can hide a data race from the detector: in a test for races, give each goroutine its own generator.
func SharedRand(seed uint64) *rand.Rand {
	return rand.New(&lockedSource{source: Rand(seed, 0)})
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
