package ids

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

func TestSnowflakeIDsSpreadEvenlyOverShardsAtLowRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in2020()
		g := flakes(t, newCluster(), Twitter)
		for _, shards := range []int64{2, 3, 10, 16, 128} {
			counts := make([]int, shards)
			for range 400 * shards {
				counts[must[int64](t)(g.Next(t.Context()))%shards]++
				time.Sleep(2 * time.Millisecond)
			}
			if slices.Min(counts) < 200 || slices.Max(counts) > 600 { // the tolerance is ten standard deviations
				t.Errorf("%d shards: %v", shards, counts)
			}
		}
	})
}

type sharingCluster struct {
	RestorableCounter
	mu     sync.Mutex
	shared sync.Map
}

func (c *sharingCluster) AllocShared(ctx context.Context, key string) (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fresh, err := c.Alloc(ctx, key, 1)
	number, _ := c.shared.LoadOrStore(key, fresh)
	return number.(uint64), err
}

func TestFiftyProcessesGetSessionIDsBeforeAndAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seen := map[SessionID]bool{}
		for _, c := range []restoredCluster{{cluster: newCluster()}, {newCluster(), 17_000, []time.Time{time.Now()}}} {
			shared := &sharingCluster{RestorableCounter: c}
			for range 50 {
				g, last := sessions(t, shared), SessionID{}
				for range 300 {
					id := must[SessionID](t)(g.Next(t.Context(), 0, 1))
					if seen[id] || id.Compare(last) <= 0 {
						t.Fatalf("%s after %s; repeated: %v", id, last, seen[id])
					}
					seen[id], last = true, id
				}
			}
		}
	})
}

func TestProcessesNeverGetSameWorkerAndSequenceNumbers(t *testing.T) {
	property.Check(t, func(rt *rapid.T) {
		plain := newCluster()
		sharing := &sharingCluster{RestorableCounter: restoredCluster{cluster: plain}}
		line := timeline{sequenceBits: 8, shares: sessionShares}
		var taken [16][256]bool
		for _, step := range rapid.SliceOfN(rapid.IntRange(0, 20), 20, 200).Draw(rt, "steps") {
			workers := pool{counter: sharing, key: "k", size: 16, perCounter: 1}
			switch step {
			case 5, 6, 7:
				workers.counter = plain
			case 8:
				sharing.shared.Clear()
				plain.loseMachine(5)
			}
			l, err := line.takeShare(t.Context(), workers)
			for i := l.first; err == nil && i <= l.last; i++ {
				if taken[l.worker][i] {
					rt.Fatalf("%+v overlaps another reservation", l)
				}
				taken[l.worker][i] = true
			}
		}
	})
}

const year = 365 * 24 * time.Hour

func TestIDTimestampsReturnToPresentAfterClockJumpIsCorrected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in2020()
		g, seen := flakes(t, newCluster(), Twitter), newSeen()
		by := clockOffset(g.line.clock)
		for _, jump := range []time.Duration{year, 0, year, 0, 70 * year, 0, time.Hour, 0} {
			by.Store(int64(jump))
			for range 5000 {
				id, err := g.Next(t.Context())
				if jump == 70*year && errors.Is(err, ErrOutOfReach) {
					break
				}
				seen.add(t, must[int64](t)(id, err))
				if at := must[Parts](t)(Twitter.Parse(id)).Time; (time.Until(at) - jump).Abs() > runAhead {
					t.Fatalf("an ID of %s with the clock ahead by %v", at, jump)
				}
			}
		}
	})
}

func TestErrorAdvisesRestartIfClockWasOutOfRangeAtStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(90 * year)
		g := flakes(t, newCluster(), Twitter)
		_, before := g.Next(t.Context())
		clockOffset(g.line.clock).Store(int64(-60 * year))
		_, after := g.Next(t.Context())
		if !strings.Contains(before.Error(), "set the clock") || !strings.Contains(after.Error(), "restart") {
			t.Errorf("%v, then %v", before, after)
		}
	})
}
