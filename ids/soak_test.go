package ids

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

type maker struct {
	next  func(context.Context, *rand.Rand) (int64, error)
	clock *atomic.Int64 // clock offset, or nil if the generator has no adjustable clock
	close func()
}

var makers = map[string]func(testing.TB, Counter) maker{
	"snowflake": func(t testing.TB, c Counter) maker {
		g := flakes(t, c, Twitter)
		return maker{func(ctx context.Context, _ *rand.Rand) (int64, error) { return g.Next(ctx) }, clockOffset(g.line.clock), g.Close}
	},
	"session": func(t testing.TB, c Counter) maker {
		g := sessions(t, c)
		return maker{func(ctx context.Context, _ *rand.Rand) (int64, error) {
			id, err := g.Next(ctx, 1, 1)
			return int64(id.high()>>6<<12) | int64(id.spin()), err
		}, clockOffset(g.line.clock), g.Close}
	},
	"segment": func(t testing.TB, c Counter) maker {
		g := segments(t, c)
		return maker{func(ctx context.Context, _ *rand.Rand) (int64, error) { return g.Next(ctx) }, nil, g.Close}
	},
	"timeslot": func(t testing.TB, c Counter) maker {
		g := slots(t, c, 7)
		hot := time.Now()
		return maker{func(ctx context.Context, r *rand.Rand) (int64, error) {
			message := time.Now()
			switch r.IntN(4) {
			case 0:
				message = hot
			case 1:
				message = message.Add(-24*time.Hour - time.Duration(r.Int64N(int64(10*time.Hour))))
			case 2:
				message = message.Add(-time.Duration(r.Int64N(8*24)) * time.Hour).Add(time.Duration(r.Int64N(int64(time.Minute))))
			}
			id, err := g.Next(ctx, message)
			if p, wrong := ParseTimeSlot(id); err == nil && (wrong != nil || p.Node != 7) {
				t.Errorf("%d is no id of node 7: %+v %v", id, p, wrong)
			}
			return id / slotStep, err
		}, nil, g.Close}
	},
}

// Four processes with the same configuration generate IDs from several goroutines each, while they
// are restarted, their clocks are changed and cluster machines are lost. With SEQ_LONG, the test
// generates 100 million IDs of each kind.
func TestIDsStayUniqueAcrossRestartsClockChangesAndMachineLoss(t *testing.T) {
	testenv.Slow(t)
	total := 400_000
	if os.Getenv("SEQ_LONG") != "" {
		total = 100_000_000
	}
	for kind, start := range makers {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in2020()
				c, seen := newCluster(), newSeen()
				var made, starts, steps, waits atomic.Int64
				var processes sync.WaitGroup
				for p := range uint64(4) {
					processes.Go(func() {
						r := testenv.Rand(p, 0)
						for made.Load() < int64(total) {
							m := start(t, c)
							starts.Add(1)
							life := total/40 + r.IntN(total/20)
							var callers sync.WaitGroup
							for caller := range uint64(3) {
								r := testenv.Rand(p, 1+caller)
								callers.Go(func() {
									batch := make([]int64, 0, 1000)
									for i := range life / 3 {
										id, err := m.next(t.Context(), r)
										if errors.Is(err, ErrUsedUp) { // too many generators started in this minute
											waits.Add(1)
											time.Sleep(time.Minute)
											continue
										}
										if err != nil {
											t.Error(err)
											return
										}
										if batch = append(batch, id); len(batch) == cap(batch) || i == life/3-1 {
											seen.add(t, batch...)
											made.Add(int64(len(batch)))
											batch = batch[:0]
										}
										if i%(total/400) == 0 && m.clock != nil {
											m.clock.Store(r.Int64N(int64(4*time.Hour)) - int64(2*time.Hour))
											steps.Add(1)
										}
									}
									seen.add(t, batch...)
									made.Add(int64(len(batch)))
								})
							}
							callers.Wait()
							m.close()
							if r.IntN(8) == 0 {
								c.loseMachine(10_000)
							}
						}
					})
				}
				processes.Wait()
				t.Logf("%d ids, %d starts of processes, %d settings of clocks, %d waits for a free worker number, %d calls to counters",
					made.Load(), starts.Load(), steps.Load(), waits.Load(), c.calls)
			})
		})
	}
}
