package allocsvr

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func adaptiveSteps(c *Config) {
	c.Steps = sections.Steps{Adaptive: true, Min: 10, Max: 100, Target: time.Second, Keys: 64}
}

// A machine loss skips the numbers that are reserved but not yet issued. Occasional large
// allocations must not increase that amount.
func TestMachineLossSkipsAtMostOneReservedRange(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"fixed":    func(*Config) {},
		"adaptive": adaptiveSteps,
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, auto, func(r *rig) {
				const step, most = 100, 1000
				a := r.boot("a1", change)
				largest := a.cfg.Steps.Largest()
				if largest != step {
					t.Fatalf("the test is about steps of %d", step)
				}
				rng := testenv.Rand(1, 2)
				last := terms.Seq(0)
				for round := range 300 {
					k := uid(uint64(round % 3))
					var wg sync.WaitGroup
					var mu sync.Mutex
					last = 0
					for i := range 1 + rng.IntN(40) {
						n := uint32(1 + rng.IntN(10))
						if i == 3 {
							n = 1 + uint32(rng.IntN(most))
						}
						wg.Go(func() {
							res := a.take(t, k, n)
							mu.Lock()
							defer mu.Unlock()
							last = max(last, res.First+terms.Seq(n)-1)
						})
					}
					time.Sleep(time.Duration(rng.IntN(1500)) * time.Microsecond)
					if got := r.store.Record(k); got.Bound > got.Floor+most+step {
						t.Fatalf("round %d: a reservation went to %d beyond the last issued, for calls of at most %d", round, got.Bound-got.Floor, most)
					}
					wg.Wait()
					settle()
					if got := r.store.Record(k); got.Bound < last || got.Bound > last+step {
						t.Fatalf("round %d: everybody has an answer, and %d numbers are at risk: %+v, last %d", round, got.Bound-last, got, last)
					}
				}
				// Lose the machine and its arena, and check the reported gap.
				lastOf := map[terms.Key]terms.Seq{}
				for i := range uint64(3) {
					res := a.take(t, uid(i), 1)
					lastOf[uid(i)] = res.First
				}
				a.Kill()
				b := r.boot("b1")
				time.Sleep(3 * time.Second)
				for k, last := range lastOf {
					res := b.take(t, k, 1)
					if res.First <= last || res.First > last+step+1 || res.GapTo != res.First-1 {
						t.Errorf("after the loss of the machine: %+v follows %d", res, last)
					}
				}
			})
		})
	}
}

func TestReservationSizeAdaptsToAllocationRate(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		a := r.boot("a1", func(c *Config) {
			c.Steps = sections.Steps{Adaptive: true, Min: 10, Max: 100_000, Target: 10 * time.Second}
		})
		hot, cold := uid(1), uid(1<<20)
		var waits uint64
		for i := range 40_000 {
			if i == 20_000 {
				waits = a.Stats().ColdWaits
			}
			a.take(t, hot, 1)
			time.Sleep(time.Millisecond)
			if i%4000 == 0 {
				a.take(t, cold, 1)
			}
		}
		// The busy key should have about 10 s worth of numbers reserved, and the rarely used key
		// very few.
		atRisk := func(k terms.Key) terms.Seq {
			rec := r.store.Record(k)
			cur, err := a.currentOne(context.Background(), k)
			if err != nil {
				t.Fatal(err)
			}
			return rec.Bound - cur
		}
		if got := atRisk(hot); got < 2000 || got > 12_000 {
			t.Errorf("%d numbers of the hot key are at risk", got)
		}
		if got := atRisk(cold); got > 40 {
			t.Errorf("%d numbers of the cold key are at risk", got)
		}
		st := a.Stats()
		if st.ColdWaits-waits > 3 {
			t.Errorf("%d calls waited in the second half", st.ColdWaits-waits)
		}
		steps := st.Steps[0]
		if steps.Space != "uid" || steps.Reservations == 0 || steps.Reservations > 60 || steps.UpTo[10] == 0 || steps.UpTo[30_000] != steps.Reservations {
			t.Errorf("%+v", steps)
		}
	})
}

func TestReservationSizeIsConfigurablePerSpace(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		a := r.boot("a1", func(c *Config) {
			c.Spaces = map[string]SpaceConfig{"conv": {Steps: sections.Fixed(7)}}
		})
		conv, _ := terms.DefaultSpaces()[1].NameKey("c")
		a.take(t, uid(1), 1)
		a.take(t, conv, 1)
		if u, c := r.store.Record(uid(1)).Bound, r.store.Record(conv).Bound; u != 100 || c != 7 {
			t.Errorf("bounds %d and %d, want 100 and 7", u, c)
		}
		var hb seqpb.Heartbeat
		(&leader{Server: a.Server}).Load(&hb)
		if len(hb.Steps) != 2 || hb.Steps[1].Space != "conv" || hb.Steps[1].Min != 7 || hb.Steps[1].Raises != 1 || hb.Steps[1].Numbers != 7 {
			t.Errorf("the heartbeat says %+v", hb.Steps)
		}
	})
}

func TestUnknownSpaceInConfigIsRejected(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		a := r.boot("a1", func(c *Config) {
			c.Spaces = map[string]SpaceConfig{"cnov": {Steps: sections.Fixed(7)}}
		})
		select {
		case err := <-a.Failed():
			if !strings.Contains(err.Error(), `"cnov"`) || !strings.Contains(err.Error(), "[uid conv]") {
				t.Errorf("%v", err)
			}
		case <-time.After(time.Second):
			t.Error("it goes on")
		}
	})
}

func TestCrashSkipsNoNumbersWithAdaptiveReservationSize(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		a := r.boot("a1", adaptiveSteps)
		next := terms.Seq(1)
		use := func(n *node) {
			t.Helper()
			for range 500 {
				n.wantNext(t, uid(1), next)
				next++
				time.Sleep(500 * time.Microsecond)
			}
		}
		use(a)
		a.Kill()
		use(r.boot("a1", adaptiveSteps))
	})
}

func TestMachineLossSkipsAtMostTenNumbersOfRarelyUsedName(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		a := r.boot("a1", func(c *Config) { c.Steps = sections.Steps{} })
		conv, _ := terms.DefaultSpaces()[1].NameKey("c")
		a.take(t, uid(1), 1)
		a.take(t, conv, 1)
		if u, c := r.store.Record(uid(1)).Bound, r.store.Record(conv).Bound; u != 10_000 || c != 10 {
			t.Fatalf("bounds %d and %d, want 10000 and 10", u, c)
		}
		a.Kill()
		b := r.boot("b1")
		time.Sleep(3 * time.Second)
		if res := b.take(t, conv, 1); res.First != 11 || res.GapTo != 10 {
			t.Errorf("after the loss of the machine: %+v", res)
		}
	})
}
