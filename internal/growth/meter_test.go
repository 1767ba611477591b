package growth

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/terms"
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
	for i := range uint64(3 * periodKeys) {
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
