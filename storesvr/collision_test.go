package storesvr

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Named keys with the same hash must migrate between Sets together, even if that exceeds the chunk
// size. Each key must keep its own counter.
func TestKeysWithSameHashMigrateTogetherAndKeepTheirCounters(t *testing.T) {
	tune := func(c *Config) { c.PartKeys = 2 }
	simulateSets(t, map[string]int{"s1": 3, "s2": 3}, tune, func(t *testing.T, w *multiSet) {
		a, b := w.owner("s1"), w.owner("s2")
		const position, twins = 0x5eed_0000, 7
		key := func(i int) terms.Key { return terms.Key{Space: 2, Hi: position, Lo: uint64(i) << 60} }
		last := func(i int) terms.Seq { return terms.Seq(10 + 7*i) }
		for i := range twins {
			a.reserve(key(i), 100)
			a.issues(key(i), last(i))
		}
		for _, way := range []struct {
			from, to string
			next     *alloc
		}{{"s1", "s2", b}, {"s2", "s1", a}} {
			m := w.await(w.move(way.from, way.to, &seqpb.Range{Space: 2, Lo: position - 1000, Last: position + 1000}), time.Minute, "done")
			if m.Keys != twins {
				t.Errorf("%d keys moved in %d parts, want %d", m.Keys, m.Parts, twins)
			}
			for i := range twins {
				w.ownedBy(key(i), way.to)
				if r := way.next.reserve(key(i), 100); r.Refusal != state.OK || r.Floor != last(i) || r.GapTo != 0 {
					t.Fatalf("twin %d after %d: %+v", i, last(i), r)
				}
				way.next.mu.Lock()
				way.next.holds[key(i)] = last(i)
				way.next.mu.Unlock()
			}
		}
	})
}
