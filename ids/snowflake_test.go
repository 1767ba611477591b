package ids

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func flakes(t testing.TB, c Counter, l Layout) *Snowflake {
	t.Helper()
	g, err := NewSnowflake(c, "test", l)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	return g
}

// in2020 advances the synctest clock, which starts in 2000, past the 2010 epoch of Twitter's
// layout.
func in2020() { time.Sleep(time.Until(time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC))) }

func TestSnowflakeIDEncodesTimeWorkerAndSequence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in2020()
		c := newCluster()
		for worker := range uint32(3) {
			g := flakes(t, c, Twitter)
			first := uint32(must[int64](t)(g.Next(t.Context())) & 4095)
			for sequence := first + 1; sequence < 4096; sequence++ {
				id := must[int64](t)(g.Next(t.Context()))
				want := (time.Now().UnixMilli()-1288834974657)<<22 | int64(worker)<<12 | int64(sequence)
				p := must[Parts](t)(Twitter.Parse(id))
				if id != want || !p.Time.Equal(time.Now()) || p.Worker != worker || p.Sequence != sequence {
					t.Errorf("%d, %+v, want %d: worker %d, sequence %d", id, p, want, worker, sequence)
				}
			}
		}
	})
}

func TestCustomLayoutsWorkAndInvalidLayoutsAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in2020()
		epoch := time.Date(2015, 1, 1, 0, 0, 0, 0, time.UTC)
		for _, l := range []Layout{
			{Epoch: epoch, Unit: 10 * time.Millisecond, TimeBits: 39, WorkerBits: 16, SequenceBits: 8},
			{Epoch: epoch, Unit: time.Second, TimeBits: 32, WorkerBits: 5, SequenceBits: 16},
			{Epoch: epoch, Unit: time.Millisecond, TimeBits: 50},
		} {
			g := flakes(t, newCluster(), l)
			seen, last := newSeen(), int64(0)
			begun := time.Now()
			for range 3000 {
				id := must[int64](t)(g.Next(t.Context()))
				seen.add(t, id)
				p := must[Parts](t)(l.Parse(id))
				if id <= last || time.Until(p.Time).Abs() > max(2*l.Unit, runAhead) {
					t.Fatalf("%d after %d, of %s at %s", id, last, p.Time, time.Now())
				}
				last = id
			}
			if least := time.Duration(3000>>l.SequenceBits-1)*l.Unit - 2*runAhead; time.Since(begun) < least {
				t.Errorf("%+v: 3000 ids took %v, which is less than their ticks", l, time.Since(begun))
			}
		}
	})
	for _, l := range []Layout{
		{}, {Epoch: time.Unix(0, 0), Unit: time.Microsecond, TimeBits: 41}, {Epoch: time.Unix(0, 0), Unit: 7 * time.Millisecond, TimeBits: 41},
		{Epoch: time.Unix(0, 0), Unit: time.Millisecond, TimeBits: 42, WorkerBits: 10, SequenceBits: 12},
		{Unit: time.Millisecond, TimeBits: 41}, {Epoch: time.Unix(0, 0), Unit: time.Millisecond, TimeBits: 255, WorkerBits: 1},
	} {
		if _, err := NewSnowflake(newCluster(), "test", l); !errors.Is(err, ErrInvalid) {
			t.Errorf("%+v: %v", l, err)
		}
		if _, err := l.Parse(1); !errors.Is(err, ErrInvalid) {
			t.Errorf("%+v: %v", l, err)
		}
	}
}

func TestParseRejectsNumbersOutsideLayout(t *testing.T) {
	short := Twitter
	short.TimeBits = 30
	for _, c := range []struct {
		l  Layout
		id int64
	}{{Twitter, -1}, {short, 1 << 52}} {
		if p, err := c.l.Parse(c.id); !errors.Is(err, ErrInvalid) {
			t.Errorf("%d: %+v %v", c.id, p, err)
		}
	}
}

// clockOffset returns a variable whose value is added to c's wall-clock time.
func clockOffset(c *clock) *atomic.Int64 {
	by, read := new(atomic.Int64), c.read
	c.read = func() (wall, elapsed int64) {
		wall, elapsed = read()
		return wall + by.Load(), elapsed
	}
	return by
}

func TestWorkerNumbersAreReusedEachMinuteWithoutDuplicateIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in2020()
		c := newCluster()
		seen := newSeen()
		var processes []*Snowflake
		for range 10 {
			// Call the newest generator first, so that it gets a worker number that an older
			// generator used in the previous minute.
			processes = append([]*Snowflake{flakes(t, c, Twitter)}, processes...)
			for _, g := range processes {
				seen.add(t, must[int64](t)(g.Next(t.Context())))
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestIDsStayUniqueAndAscendingWhenClockIsSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in2020()
		c := newCluster()
		seen := newSeen()
		for range 3 { // each iteration simulates a restart with the clock set back
			g := flakes(t, c, Twitter)
			by := clockOffset(g.line.clock)
			last, begun := int64(0), time.Now()
			for _, to := range []time.Duration{0, -time.Hour, -time.Minute, time.Minute, -24 * time.Hour, 0} {
				by.Store(int64(to))
				for range 100 {
					id := must[int64](t)(g.Next(t.Context()))
					if id <= last {
						t.Errorf("%d came after %d, with the clock set by %v", id, last, to)
					}
					last = id
					seen.add(t, id)
				}
			}
			if waited := time.Since(begun); waited > time.Second {
				t.Errorf("ids were held up for %v", waited)
			}
		}
	})
}

func TestSnowflakeSurvives30SecondClusterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in2020()
		c := newCluster()
		g := flakes(t, c, Twitter)
		makeFor := func(seconds int) {
			for range seconds {
				must[int64](t)(g.Next(t.Context()))
				time.Sleep(time.Second)
			}
		}
		for second := range 60 {
			makeFor(60 + second)
			c.set(errDown)
			makeFor(30)
			c.set(nil)
			makeFor(30 + 60 - second)
		}
		c.set(errDown)
		time.Sleep(time.Hour)
		if id, err := g.Next(t.Context()); !errors.Is(err, errDown) || id != 0 {
			t.Errorf("%d, %v", id, err)
		}
		c.set(nil)
		time.Sleep(time.Second)
		must[int64](t)(g.Next(t.Context()))
	})
}

// A short-lived process must not prefetch a second worker number, because session IDs have only 16
// per minute.
func TestShortLivedGeneratorReservesOnlyOneWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in2020()
		c := newCluster()
		for range 59 {
			time.Sleep(time.Second)
			calls := c.calls
			g := flakes(t, c, Twitter)
			must[int64](t)(g.Next(t.Context()))
			synctest.Wait()
			if g.Close(); c.calls != calls+1 {
				t.Errorf("at %s it made %d calls", time.Now(), c.calls-calls)
			}
		}
	})
}

func TestNewGeneratorFailsWhenAllWorkerNumbersAreTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in2020()
		small := Twitter
		small.WorkerBits = 5
		c := newCluster()
		var workers []uint32
		for range 32 {
			p := must[Parts](t)(small.Parse(must[int64](t)(flakes(t, c, small).Next(t.Context()))))
			workers = append(workers, p.Worker)
		}
		if slices.Sort(workers); len(slices.Compact(workers)) != 32 || workers[31] != 31 {
			t.Errorf("workers %v", workers)
		}
		g := flakes(t, c, small)
		if id, err := g.Next(t.Context()); !errors.Is(err, ErrUsedUp) || id != 0 || !strings.Contains(err.Error(), "all 32") {
			t.Errorf("%d, %v", id, err)
		}
		time.Sleep(time.Minute)
		must[int64](t)(g.Next(t.Context()))
	})
}

func TestWorkerNumbersRemainAvailableAfterMachineLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in2020()
		c := newCluster()
		seen := newSeen()
		for range 10 {
			seen.add(t, must[int64](t)(flakes(t, c, Twitter).Next(t.Context())))
			c.loseMachine(10_000)
		}
	})
}

func TestIDGenerationFailsWhenTimeDoesNotFitTimestampField(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := flakes(t, newCluster(), Twitter) // the clock is in 2000, before the layout's epoch
		if id, err := g.Next(t.Context()); !errors.Is(err, ErrOutOfReach) || id != 0 {
			t.Errorf("%d, %v", id, err)
		}
		in2020()
		short := Layout{Epoch: time.Now().Add(-time.Second), Unit: time.Millisecond, TimeBits: 11}
		g = flakes(t, newCluster(), short)
		must[int64](t)(g.Next(t.Context()))
		time.Sleep(time.Minute)
		if id, err := g.Next(t.Context()); !errors.Is(err, ErrOutOfReach) || id != 0 {
			t.Errorf("%d, %v", id, err)
		}
	})
}

func TestClosedGeneratorsReturnErrClosed(t *testing.T) {
	c := newCluster()
	ctx := context.Background()
	flake, session, segment, slot := flakes(t, c, Twitter), sessions(t, c), segments(t, c), slots(t, c, 0)
	for _, close := range []func(){flake.Close, session.Close, segment.Close, slot.Close} {
		close()
		close()
	}
	_, err1 := flake.Next(ctx)
	_, err2 := session.Next(ctx, 0, 0)
	_, err3 := segment.Next(ctx)
	_, err4 := slot.Next(ctx, time.Now())
	for _, err := range []error{err1, err2, err3, err4} {
		if !errors.Is(err, ErrClosed) {
			t.Error(err)
		}
	}
}

func TestGeneratorsRejectInvalidNames(t *testing.T) {
	for _, name := range []string{"", strings.Repeat("x", 65)} {
		_, err1 := NewSnowflake(newCluster(), name, Twitter)
		_, err2 := NewSessions(newCluster(), name)
		_, err3 := NewSegments(newCluster(), name)
		_, err4 := NewTimeSlots(t.Context(), newCluster(), name, 0)
		for _, err := range []error{err1, err2, err3, err4} {
			if !errors.Is(err, ErrInvalid) {
				t.Errorf("%q: %v", name, err)
			}
		}
	}
}
