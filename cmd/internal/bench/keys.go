package bench

import (
	"math/rand/v2"
	"strconv"

	"github.com/seqsvr/seqsvr/client"
)

// keyset maps the indexes 0, 1, 2, … to the keys of a run. The rest of the package identifies
// keys by index.
type keyset struct {
	first uint64
	// If spread is above 1, each key is a random one of that many consecutive uids, the same in every run.
	spread uint64
	// chosen, if not nil, is an explicit list of the uids to use.
	chosen []uint64
	names  bool
}

func newKeyset(c *config) *keyset {
	return &keyset{first: c.firstKey, spread: c.spread, names: c.space != client.DefaultSpace}
}

func (k *keyset) uid(i int) uint64 {
	if k.chosen != nil {
		return k.chosen[i]
	}
	if k.spread > 1 {
		return k.first + uint64(i)*k.spread + rand.NewPCG(uint64(i), k.spread).Uint64()%k.spread
	}
	return k.first + uint64(i)
}

func (k *keyset) text(i int) string {
	if k.names {
		return "bench-" + strconv.FormatUint(k.uid(i), 10)
	}
	return strconv.FormatUint(k.uid(i), 10)
}

func (k *keyset) texts(keys []int) []string {
	texts := make([]string, len(keys))
	for i, key := range keys {
		texts[i] = k.text(key)
	}
	return texts
}

type chooser struct {
	keys uint64
	rng  *rand.Rand
	zipf *rand.Zipf
	// For the "unique" distribution: this caller's next key index, and the step between its keys.
	// The step is the number of callers, so no key is used twice. It is 0 for other distributions.
	rank, stride uint64
}

const (
	zipfExponent = 1.1
	// scatter is a multiplier that spreads the popular keys over the key space. It is a prime above
	// keysMax, so the mapping has no collisions.
	scatter = 2_654_435_761
)

func newChooser(c *config, caller int) *chooser {
	ch := &chooser{keys: uint64(c.keys), rng: rand.New(rand.NewPCG(c.seed, uint64(caller)))}
	switch c.dist {
	case distZipf:
		ch.zipf = rand.NewZipf(ch.rng, zipfExponent, 1, ch.keys-1)
	case distUnique:
		ch.rank, ch.stride = uint64(caller), uint64(c.callers)
	}
	return ch
}

func (c *chooser) next() int {
	if c.zipf != nil {
		return int(c.zipf.Uint64() * scatter % c.keys)
	}
	if c.stride > 0 {
		c.rank = (c.rank + c.stride) % c.keys
		return int(c.rank * scatter % c.keys)
	}
	return int(c.rng.Uint64N(c.keys))
}

func (c *chooser) fill(keys []int) {
	for i := range keys {
		keys[i] = c.next()
	}
}
