package allocsvr

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

type duplicateCounter struct {
	mu   sync.Mutex
	seen map[terms.Key]map[terms.Seq]bool
	dups int
}

// allocFromAny allocates one number from the first node that serves the key, and records it.
func (l *duplicateCounter) allocFromAny(k terms.Key, nodes ...*node) bool {
	for _, n := range nodes {
		res, err := n.Local().AllocOne(context.Background(), k, 1, nil)
		if err != nil {
			continue
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.seen == nil {
			l.seen = map[terms.Key]map[terms.Seq]bool{}
		}
		if l.seen[k] == nil {
			l.seen[k] = map[terms.Seq]bool{}
		}
		if l.seen[k][res.First] {
			l.dups++
		}
		l.seen[k][res.First] = true
		return true
	}
	return false
}

// Each scenario must issue a duplicate when its safety rule is disabled, and none when the rule is
// enabled.
func TestDisablingEachSafetyRuleCausesDuplicates(t *testing.T) {
	testenv.Slow(t)
	scenarios := []struct {
		name string
		bugs Bugs
		play func(t *testing.T, r *rig, a, b *node, l *duplicateCounter)
	}{
		{"close before the release", Bugs{ReleaseBeforeClose: true}, func(t *testing.T, r *rig, a, b *node, l *duplicateCounter) {
			stop := make(chan struct{})
			var wg sync.WaitGroup
			for _, k := range keyPerSection() {
				wg.Go(func() {
					for {
						select {
						case <-stop:
							return
						default:
							l.allocFromAny(k, a, b)
							time.Sleep(100 * time.Microsecond)
						}
					}
				})
			}
			for range 10 {
				r.store.Move("b1", allSections...)
				settle()
				r.store.Move("a1", allSections...)
				settle()
			}
			close(stop)
			wg.Wait()
		}},
		{"never reopen a closing section", Bugs{ReopenClosing: true}, func(t *testing.T, r *rig, a, b *node, l *duplicateCounter) {
			for range 57 {
				l.allocFromAny(uid(1), a)
			}
			settle()
			a.net.SetDelay(5 * time.Millisecond)
			r.store.Move("b1", 0)
			time.Sleep(8 * time.Millisecond) // The store applies the handover at 10 ms, and its reply arrives at 15 ms.
			r.store.Keep(0)
			time.Sleep(6 * time.Millisecond)
			for range 20 {
				l.allocFromAny(uid(1), a)
			}
			a.Kill()
			r.store.Expire("a1")
			r.store.Assign("b1")
			settle()
			for range 20 {
				l.allocFromAny(uid(1), b)
			}
		}},
		{"forget a key only after its acknowledged release", Bugs{ForgetBeforeAck: true}, func(t *testing.T, r *rig, a, b *node, l *duplicateCounter) {
			for range 57 {
				l.allocFromAny(uid(1), a)
			}
			a.net.Fates(storetest.LoseRequest)
			r.store.Move("b1", 0)
			time.Sleep(8 * time.Millisecond) // before the retry
			a.Kill()
			r.boot("a1")
			settle()
			for range 20 {
				l.allocFromAny(uid(1), b)
			}
		}},
	}
	for _, sc := range scenarios {
		for _, broken := range []bool{false, true} {
			l := &duplicateCounter{}
			inRig(t, storetest.Config{}, func(r *rig) {
				var bugs Bugs
				if broken {
					bugs = sc.bugs
				}
				set := func(c *Config) { c.Bugs = bugs }
				a := r.boot("a1", set)
				r.store.Assign("a1")
				b := r.boot("b1", set)
				settle()
				sc.play(t, r, a, b, l)
			})
			switch {
			case !broken && l.dups > 0:
				t.Errorf("%s: %d numbers issued twice", sc.name, l.dups)
			case broken && l.dups == 0:
				t.Errorf("%s: switched off, and nothing was noticed", sc.name)
			}
		}
	}
}

// A node that ignores its expired lease issues no duplicates. But it issues smaller numbers after
// the key's new owner has issued larger ones.
func TestIgnoringLeaseBreaksOrdering(t *testing.T) {
	for _, broken := range []bool{false, true} {
		inRig(t, storetest.Config{Auto: true}, func(r *rig) {
			a := r.boot("a1", func(c *Config) { c.Bugs.IgnoreLease = broken })
			a.take(t, uid(1), 10)
			b := r.boot("b1")
			a.net.Cut(true)
			time.Sleep(3 * time.Second)
			newer := b.take(t, uid(1), 1)
			older, err := a.Local().AllocOne(context.Background(), uid(1), 1, nil)
			if outOfOrder := err == nil && older.First < newer.First; outOfOrder != broken {
				t.Errorf("lease ignored: %v; got %+v, %v after %+v", broken, older, err, newer)
			}
		})
	}
}
