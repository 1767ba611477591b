package arena

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// store is a minimal model of StoreSvr for one key. It decides which numbers may be issued.
type store struct {
	mu           sync.Mutex
	floor, bound terms.Seq
	held         bool
}

func (s *store) reserve(cur terms.Seq) (floor, bound terms.Seq) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.held {
		s.floor, s.held = s.bound, true
	}
	s.floor = max(s.floor, cur)
	s.bound = max(s.bound, s.floor+50)
	return s.floor, s.bound
}

func (s *store) release(t *testing.T, cur terms.Seq) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cur < s.floor || cur > s.bound {
		t.Errorf("released %d outside [%d, %d]", cur, s.floor, s.bound)
	}
	s.floor, s.bound, s.held = cur, cur, false
}

// Goroutines allocate while keys are evicted and reloaded and sections are reassigned. Nothing
// crashes, so no number may be repeated or skipped.
func TestNoDuplicatesOrGapsWhileKeysAreEvictedAndReloaded(t *testing.T) {
	const keys, takers, perTaker = 12, 4, 4000
	a := heapArena(t)
	g := a.Guard()
	stores := make([]store, keys)
	slow := make([]sync.Mutex, keys)
	key := func(i int) terms.Key {
		if i%3 == 0 {
			return terms.Key{Space: 2, Hi: uint64(i%2) << 8, Lo: uint64(i) << 32}
		}
		return uid(uint64(i%2)<<8 + uint64(i))
	}

	// Reopening a section takes its write lock. Loading or evicting a key takes the read lock.
	var epochs [testSections]struct {
		sync.RWMutex
		epoch terms.Epoch
	}
	for i := range epochs {
		epochs[i].epoch = 1
	}

	takeSlow := func(rng *rand.Rand, i int, n uint64) terms.Seq {
		e := &epochs[key(i).Section(testSections)]
		e.RLock()
		defer e.RUnlock()
		slow[i].Lock()
		defer slow[i].Unlock()
		tok := g.Enter()
		defer tok.Exit()
		c, err := a.Ensure(key(i))
		if err != nil {
			t.Error(err)
			return 0
		}
		for {
			first, _, r := c.Take(n)
			switch r {
			case TakeOK:
				return first
			case TakeEmpty:
				cur, max, _ := c.Load()
				floor, bound := stores[i].reserve(cur)
				if max == 0 && rng.IntN(2) == 0 {
					if first := c.ReserveTake(floor, bound, n); first != 0 {
						return first
					}
				}
				c.Reserve(floor, bound)
			case TakeClosed:
				c.Reopen(stores[i].reserve(0))
			}
		}
	}

	var issued [keys][]terms.Seq
	var merge sync.Mutex
	var stopped atomic.Bool
	var takersWG, othersWG sync.WaitGroup
	for taker := range takers {
		takersWG.Go(func() {
			rng := testenv.Rand(1, uint64(taker))
			var mine [keys][]terms.Seq
			for range perTaker {
				i, n := rng.IntN(keys), uint64(1+rng.IntN(3))
				tok := g.Enter()
				var first terms.Seq
				r := TakeClosed
				if c, ok := a.Find(key(i)); ok {
					first, _, r = c.Take(n)
				}
				tok.Exit()
				if r != TakeOK {
					first = takeSlow(rng, i, n)
				}
				for j := range n {
					mine[i] = append(mine[i], first+terms.Seq(j))
				}
			}
			merge.Lock()
			defer merge.Unlock()
			for i := range mine {
				issued[i] = append(issued[i], mine[i]...)
			}
		})
	}
	evict := func(rng *rand.Rand, i int) {
		e := &epochs[key(i).Section(testSections)]
		e.RLock()
		defer e.RUnlock()
		slow[i].Lock()
		defer slow[i].Unlock()
		tok := g.Enter()
		c, ok := a.Find(key(i))
		if !ok {
			tok.Exit()
			return
		}
		c.Close()
		tok.Exit()
		if err := g.Wait(t.Context()); err != nil {
			t.Error(err)
			return
		}
		tok = g.Enter()
		defer tok.Exit()
		cur, max, _ := c.Load()
		if max != 0 {
			stores[i].release(t, cur)
		}
		if rng.IntN(2) == 0 {
			a.Free(key(i))
		} else if max != 0 {
			c.Reopen(stores[i].reserve(0))
		}
	}
	move := func(s terms.Section) {
		e := &epochs[s]
		e.Lock()
		defer e.Unlock()
		a.CloseSection(s)
		a.Each(s, func(_ terms.Key, c Cell) { c.Close() })
		if err := g.Wait(t.Context()); err != nil {
			t.Error(err)
			return
		}
		for i := range keys {
			if key(i).Section(testSections) != s {
				continue
			}
			tok := g.Enter()
			if c, ok := a.Find(key(i)); ok {
				if cur, max, _ := c.Load(); max != 0 {
					stores[i].release(t, cur)
				}
			}
			tok.Exit()
		}
		a.FreeSection(s)
		e.epoch++
		if err := a.OpenSection(s, e.epoch); err != nil {
			t.Error(err)
		}
	}
	othersWG.Go(func() {
		rng := testenv.Rand(2, 0)
		for !stopped.Load() {
			if rng.IntN(4) == 0 {
				move(terms.Section(rng.IntN(2)))
			} else {
				evict(rng, rng.IntN(keys))
			}
		}
	})
	othersWG.Go(func() { // prefetches ranges for random keys
		rng := testenv.Rand(3, 0)
		for !stopped.Load() {
			i := rng.IntN(keys)
			e := &epochs[key(i).Section(testSections)]
			e.RLock()
			slow[i].Lock()
			tok := g.Enter()
			if c, ok := a.Find(key(i)); ok {
				if cur, max, closed := c.Load(); max != 0 && !closed {
					c.Reserve(stores[i].reserve(cur))
				}
			}
			tok.Exit()
			slow[i].Unlock()
			e.RUnlock()
		}
	})
	takersWG.Wait()
	stopped.Store(true)
	othersWG.Wait()

	for i := range issued {
		slices.Sort(issued[i])
		for j, n := range issued[i] {
			if n != terms.Seq(j+1) {
				t.Fatalf("key %d: the %dth number is %d", i, j+1, n)
			}
		}
	}
}
