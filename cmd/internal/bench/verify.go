package bench

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// verifier checks every number of every key in bounded memory.
//
// Each number must be greater than every number of its key that was received before the call began.
//
// At the end, a key must have returned each number between its initial counter and its highest
// number exactly once. The verifier checks this with a count and a sum of hashes. A wrong count is
// always detected; any other error is missed with probability 2^-64.
//
// A key may skip numbers if the server reported a gap or a call's outcome is unknown. For such a
// key, the verifier checks only the order and that the count is not too high.
type verifier struct {
	ks   *keyset
	keys []counter

	mu sync.Mutex
	// lenient holds the keys that are exempt from the check for skipped numbers.
	lenient map[int]bool
	found   []string
	count   int
}

// counter is the verifier's state for one key, in 32 bytes.
type counter struct {
	base uint64
	// highest is the highest number received, or the counter's initial value if there is none yet.
	highest atomic.Uint64
	count   atomic.Uint64
	// hashes is the sum of the numbers' hashes, modulo 2^64.
	hashes atomic.Uint64
}

// violationsMax is how many violation messages are kept. All violations are counted.
const violationsMax = 10

func newVerifier(ks *keyset, keys int) *verifier {
	return &verifier{ks: ks, keys: make([]counter, keys), lenient: map[int]bool{}}
}

func (v *verifier) setBase(key int, base uint64) {
	v.keys[key].base = base
	v.keys[key].highest.Store(base)
}

func (v *verifier) before(keys []int, reached []uint64) {
	for i, k := range keys {
		reached[i] = v.keys[k].highest.Load()
	}
}

func (v *verifier) after(keys []int, reached []uint64, got []number) {
	for i, k := range keys {
		n := &got[i]
		if n.gap || n.unknown {
			v.allow(k)
		}
		if n.err != nil {
			continue
		}
		if n.seq <= reached[i] {
			v.violation("key %s: got %d, by a call that began after %d had been issued: a duplicate or a number out of order", v.ks.text(k), n.seq, reached[i])
		}
		c := &v.keys[k]
		c.count.Add(1)
		c.hashes.Add(hash(n.seq))
		for {
			h := c.highest.Load()
			if n.seq <= h || c.highest.CompareAndSwap(h, n.seq) {
				break
			}
		}
	}
}

func (v *verifier) allow(key int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lenient[key] = true
}

func (v *verifier) violation(format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.count++; len(v.found) < violationsMax {
		v.found = append(v.found, fmt.Sprintf(format, args...))
	}
}

// finish checks each key for duplicates and missing numbers. No call may be in flight.
func (v *verifier) finish() {
	for k := range v.keys {
		c := &v.keys[k]
		count, highest := c.count.Load(), c.highest.Load()
		span := highest - c.base
		switch {
		case count > span:
			v.violation("key %s: received %d numbers, but there are only %d in %d..%d: duplicates", v.ks.text(k), count, span, c.base+1, highest)
		case v.lenient[k]:
		case count < span:
			v.violation("key %s: received only %d of the %d numbers in %d..%d: an undeclared gap, or another client uses the key", v.ks.text(k), count, span, c.base+1, highest)
		case c.hashes.Load() != hashesOf(c.base, highest):
			v.violation("key %s: the %d numbers received do not match %d..%d: a duplicate and a gap", v.ks.text(k), count, c.base+1, highest)
		}
	}
}

// hashesOf takes time proportional to highest-base, so the caller must first check that the range
// is plausible.
func hashesOf(base, highest uint64) (sum uint64) {
	for n := base; n < highest; n++ {
		sum += hash(n + 1)
	}
	return sum
}

// hash is the finalizer of SplitMix64 (Steele, Lea, Flood: Fast Splittable
// Pseudorandom Number Generators, 2014).
func hash(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
