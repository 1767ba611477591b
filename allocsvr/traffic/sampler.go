// Package traffic estimates the busiest keys, spaces and users from samples of the requests, and
// explains slow requests.
//
// Each AllocSvr has a Sampler, whose memory is fixed. Gather adds up the estimates of all nodes.
package traffic

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// Period is how often the owner of a Sampler calls Rotate. Estimates cover one to two periods.
	Period = 10 * time.Second
	// RowsMax is the most keys that a node reports, and the most rows in a list of a Report.
	RowsMax = 100

	// These are the numbers of samples that are kept for a period. Beyond them, the counts are estimates: a key with
	// 1% of a node's load is typically off by 15%, and rare keys may be missing or overstated.
	servedMax  = 4096
	refusedMax = 1024
)

// Use is one key of a request.
type Use struct {
	User string
	// Space is nil for a request without keys.
	Space *terms.Space
	Key   terms.Key
	// Name is empty for a uid, or if only the hash of the name is known.
	Name []byte
}

// Sampler keeps samples of one node's requests.
type Sampler struct {
	// Refusals are sampled apart, so that a few of them are not lost among millions of served keys.
	Served, Refused Reservoir
	Spaces          UsedSpaces
}

// NewSampler returns a Sampler whose first period begins now.
func NewSampler(now time.Time) *Sampler {
	s := &Sampler{}
	s.Served.init(servedMax, now)
	s.Refused.init(refusedMax, now)
	return s
}

// Rotate begins a new period, and forgets the one before the last.
func (s *Sampler) Rotate(now time.Time) {
	s.Served.rotate(now)
	s.Refused.rotate(now)
	s.Spaces.rotate(now)
}

// Reservoir is a uniform sample of bounded size.
//
// Every key of a request gets a random tag, and is kept if the low bits of that tag are zero. A
// period begins by keeping all keys. Whenever its memory is full, one more bit must be zero, which
// drops half of the samples. Light traffic is therefore counted exactly, and under heavy traffic
// almost no request takes the lock.
type Reservoir struct {
	// mask is a copy of current.mask that can be read without the lock.
	mask atomic.Uint64

	mu                sync.Mutex
	current, previous period
}

type period struct {
	began time.Time
	// mask has the bits of a tag that must be zero. A sample stands for mask+1 uses.
	mask    uint64
	samples []sample
}

type sample struct {
	tag         uint64
	user, space string
	keyBytes    uint8
	key         [terms.NameBytesMax]byte
}

func (r *Reservoir) init(capacity int, now time.Time) {
	r.current = period{began: now, samples: make([]sample, 0, capacity)}
	r.previous = period{began: now, samples: make([]sample, 0, capacity)}
}

// Wants reports whether Add would look at any of a request's n keys. Pass a new random number for each
// request.
func (r *Reservoir) Wants(random uint64, n int) bool { return random&r.mask.Load() < uint64(n) }

// Add samples a request's n keys. It calls use for the chosen ones, and skips those for which that
// returns false. It allocates no memory.
func (r *Reservoir) Add(random uint64, n int, use func(i int) (Use, bool)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := &r.current
	stride := p.mask + 1
	for i := random & p.mask; i < uint64(n); i += stride {
		tag := random ^ i
		if tag&p.mask != 0 { // The mask has grown during this request.
			continue
		}
		u, ok := use(int(i))
		if !ok {
			continue
		}
		p.add(tag, &u)
	}
	r.mask.Store(p.mask)
}

func (p *period) add(tag uint64, u *Use) {
	s := sample{tag: tag, user: u.User}
	if u.Space != nil {
		s.space, s.keyBytes = u.Space.Name, uint8(copy(s.key[:], u.Name))
		if u.Space.Kind == terms.KindUID {
			s.keyBytes = uint8(len(strconv.AppendUint(s.key[:0], u.Key.UID(), 10)))
		}
	}
	p.samples = append(p.samples, s)
	for len(p.samples) == cap(p.samples) {
		p.mask = p.mask<<1 | 1
		p.samples = slices.DeleteFunc(p.samples, func(s sample) bool { return s.tag&p.mask != 0 })
	}
}

func (r *Reservoir) rotate(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.previous, r.current = r.current, period{began: now, samples: r.previous.samples[:0]}
	r.mask.Store(0)
}

type subject struct{ space, key, user string }

// rates returns the uses per second. It counts a copy of the samples, so that requests hardly wait.
func (r *Reservoir) rates(now time.Time) map[subject]float64 {
	r.mu.Lock()
	periods := []period{r.previous, r.current}
	for i := range periods {
		periods[i].samples = slices.Clone(periods[i].samples)
	}
	r.mu.Unlock()
	seconds := max(now.Sub(periods[0].began), time.Second).Seconds()
	rates := map[subject]float64{}
	for _, p := range periods {
		for i := range p.samples {
			s := &p.samples[i]
			rates[subject{s.space, string(s.key[:s.keyBytes]), s.user}] += float64(p.mask+1) / seconds
		}
	}
	return rates
}

// Estimate returns the node's recent rates. It names the RowsMax busiest keys. The others only count
// towards their spaces and users.
func (s *Sampler) Estimate(now time.Time) (all []*seqpb.TopEntry) {
	served, refused := s.Served.rates(now), s.Refused.rates(now)
	named := busiestKeys(served, refused)
	entries := map[subject]*seqpb.TopEntry{}
	entryOf := func(of subject) *seqpb.TopEntry {
		if !named[subject{space: of.space, key: of.key}] {
			of.key = ""
		}
		if entries[of] == nil {
			entries[of] = &seqpb.TopEntry{Space: of.space, Key: of.key, User: of.user}
			all = append(all, entries[of])
		}
		return entries[of]
	}
	for of, rate := range served {
		entryOf(of).PerSecond += rate
	}
	for of, rate := range refused {
		e := entryOf(of)
		e.PerSecond += rate
		e.RefusedPerSecond += rate
	}
	return all
}

// busiestKeys returns the RowsMax keys with the highest rates over all users.
func busiestKeys(all ...map[subject]float64) map[subject]bool {
	totals := map[subject]float64{}
	for _, rates := range all {
		for of, rate := range rates {
			if of.key != "" {
				totals[subject{space: of.space, key: of.key}] += rate
			}
		}
	}
	keys := slices.SortedFunc(maps.Keys(totals), func(a, b subject) int {
		return cmp.Or(cmp.Compare(totals[b], totals[a]), cmp.Compare(a.space, b.space), cmp.Compare(a.key, b.key))
	})
	busiest := map[subject]bool{}
	for _, key := range keys[:min(len(keys), RowsMax)] {
		busiest[key] = true
	}
	return busiest
}
