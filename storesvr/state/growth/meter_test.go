package growth

import (
	"math/rand/v2"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

var start = time.Unix(1_800_000_000, 0)

func TestMeterNeverUnderestimatesCounterGrowth(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		var m Meter
		var cut Reading
		now, since := start, map[uint64]uint64{}
		var keys uint64
		grew := func(t *rapid.T, key, by uint64) {
			if since[key] += by; since[key] > m.Read().Total-cut.Total {
				t.Fatalf("the key grew by %d, the total by %d", since[key], m.Read().Total-cut.Total)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"wait": func(*rapid.T) { now = now.Add(4 * time.Second) },
			"cut":  func(*rapid.T) { cut = m.Cut(); clear(since) },
			"create": func(t *rapid.T) {
				by := rapid.Uint64Max(1e7).Draw(t, "by")
				keys++
				m.AddCreated(now, by)
				grew(t, 3+keys, by)
			},
			"grow": func(t *rapid.T) {
				key, by := rapid.Uint64Max(3+keys).Draw(t, "key"), rapid.Uint64Max(1e7).Draw(t, "by")
				m.Add(now, terms.Key{Hi: key}, by, rapid.Bool().Draw(t, "jump"))
				grew(t, key, by)
			},
		})
	})
}

func TestCreatingManyKeysCountsAsTheHighestFirstValue(t *testing.T) {
	var m Meter
	for i := range uint64(3 * roundKeys) {
		m.AddCreated(start, i%1000)
	}
	if got := m.Read(); got != (Reading{Total: 999}) {
		t.Errorf("got %+v", got)
	}
}

func TestPeakRateTracksFastestKeyAndIgnoresManualAdvances(t *testing.T) {
	var m Meter
	m.Add(start, terms.Key{Hi: 1000}, 1e9, true)
	for second := range 30 {
		for key := range uint64(51) {
			m.Add(start.Add(time.Duration(second)*time.Second), terms.Key{Hi: key}, key*100, false)
		}
	}
	var restarted Meter
	restarted.Merge(m.Read())
	r := restarted.Read()
	if later := r.PeakAt(start.Add(peakHalfLife)); r.Peak != 5000 || later != 2500 || r.Total != 1e9+100_000 {
		t.Errorf("%+v, decayed to %d", r, later)
	}
	if got := Margin(r.Peak, time.Hour); got != 182_000_000 {
		t.Errorf("margin after an hour: %d", got)
	}
}

func TestFirstCallsOfManyKeysCountAsOneKey(t *testing.T) {
	const step = 10_000
	// A false positive of the filter counts as a second step.
	for keys, steps := range map[uint64]uint64{300_000: 1, 3_000_000: 2} {
		var m Meter
		for uid := range keys {
			m.Add(start.Add(time.Duration(uid)*time.Microsecond), terms.Key{Space: 1, Hi: uid}, step, false)
		}
		if r := m.Read(); r.Peak != steps*step/10 || r.Total != steps*step {
			t.Errorf("%d keys: %+v", keys, r)
		}
	}
}

// The busy keys take steps of the same size as the crowd, and may begin or pause at any time, so nothing but their
// repetition tells them apart.
func TestBusyKeyInACrowdIsNeverUnderestimated(t *testing.T) {
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(testenv.Seed(1), seed))
		crowd := []uint64{1000, 50_000, 200_000, 1 << 40}[seed%4]
		busyEvery := []int{50, 20_000, 100_000}[seed%3]
		tick := time.Duration(5+random.IntN(30)) * time.Microsecond
		var m Meter
		var cut Reading
		began, allocated, sinceCut := start, map[uint64]uint64{}, map[uint64]uint64{}
		for i := range 500_000 {
			now := start.Add(time.Duration(i) * tick)
			if now.Sub(began) >= period {
				began = now
				clear(allocated)
			}
			if random.IntN(200_000) == 0 {
				cut = m.Cut()
				clear(sinceCut)
			}
			key, by, jump := 2+random.Uint64N(crowd), 1+random.Uint64N(10_000), random.IntN(20) == 0
			if i > crowdedKeys*int(seed%2) && random.IntN(busyEvery) == 0 {
				key, by, jump = random.Uint64N(2), 10_000, false
			}
			m.Add(now, terms.Key{Hi: key}, by, jump)
			if sinceCut[key] += by; !jump {
				allocated[key] += by
			}
			if r := m.Read(); r.Peak < allocated[key]/10 || r.Total-cut.Total < sinceCut[key] {
				t.Fatalf("seed %d: key %d took %d in this period and grew by %d since %+v, but the meter has %+v",
					seed, key, allocated[key], sinceCut[key], cut, r)
			}
		}
	}
}

func BenchmarkMeterAdd(b *testing.B) {
	var m Meter
	for i := 0; b.Loop(); i++ {
		m.Add(start.Add(time.Duration(i)*time.Microsecond), terms.Key{Hi: rand.Uint64N(1_000_000)}, 1, false)
	}
}
