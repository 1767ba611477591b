package sections

import (
	"runtime"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

func TestAdaptiveStepsStayWithinTheirBounds(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		least := terms.Seq(rapid.Uint64Range(1, 1000).Draw(t, "min"))
		s := Steps{
			Adaptive: true, Min: least, Max: least + terms.Seq(rapid.Uint64Range(0, 1<<30).Draw(t, "more")),
			Target: time.Duration(rapid.Int64Range(int64(TargetMin), int64(TargetMax)).Draw(t, "target")), Keys: 8,
		}
		if err := s.Check(); err != nil {
			t.Fatal(err)
		}
		p := newSpaceSteps("", s)
		now, cur := time.Now(), terms.Seq(0)
		for range rapid.IntRange(1, 30).Draw(t, "reservations") {
			k := terms.Key{Space: 1, Hi: rapid.Uint64Range(0, 20).Draw(t, "key")}
			now = now.Add(time.Duration(rapid.Int64Range(0, 1e12).Draw(t, "elapsed")))
			cur += terms.Seq(rapid.Uint64Range(0, 1<<40).Draw(t, "used"))
			last := p.last(k)
			step := p.next(k, cur, now)
			if step < s.Least() || step > s.Largest() || step > last*adaptiveChange {
				t.Fatalf("a step of %d after %d, outside [%d, %d]", step, last, s.Min, s.Max)
			}
			if again := p.next(k, cur, now); again != step {
				t.Fatalf("asked twice: %d, then %d", step, again)
			}
			p.granted(k, cur, step, now)
			if got := p.last(k); got != step {
				t.Fatalf("granted %d, known as %d", step, got)
			}
		}
	})
}

func TestReservationSizeAdaptsToLastForTargetDuration(t *testing.T) {
	for _, perSecond := range []float64{1, 50, 5000, 100_000} {
		p := newSpaceSteps("", Steps{Adaptive: true, Min: 10, Max: 1_000_000, Target: 10 * time.Second})
		k, now, cur := terms.Key{Space: 1, Hi: 7}, time.Now(), terms.Seq(0)
		var step terms.Seq
		for range 20 {
			step = p.next(k, cur, now)
			p.granted(k, cur, step, now)
			used := max(step/2, 1)
			cur += used
			now = now.Add(time.Duration(float64(used) / perSecond * float64(time.Second)))
		}
		want := min(max(perSecond*10, 10), 1_000_000)
		if got := float64(step); got < want*0.9 || got > want*1.1 {
			t.Errorf("%v a second: a step of %v, want %v", perSecond, got, want)
		}
	}
}

func TestAdaptiveStepShrinksToMinimumForRarelyUsedKey(t *testing.T) {
	s := Steps{Adaptive: true, Min: 10, Max: 10_000, Target: time.Minute}
	p := newSpaceSteps("", s)
	k, now, cur := terms.Key{Space: 1, Hi: 7}, time.Now(), terms.Seq(1)
	p.granted(k, cur, s.Max, now)
	for range 6 {
		now, cur = now.Add(time.Hour), cur+1
		p.granted(k, cur, p.next(k, cur, now), now)
	}
	if got := p.last(k); got != s.Min {
		t.Errorf("a step of %d for one number an hour", got)
	}
	if got := p.next(k, 0, now); got != s.Min {
		t.Errorf("a step of %d for a key that is not held", got)
	}
}

func TestRarelyUsedKeysDoNotResetReservationSizeOfBusyKey(t *testing.T) {
	s := Steps{Adaptive: true, Min: 10, Max: 10_000, Target: time.Minute, Keys: 64}
	p := newSpaceSteps("", s)
	hot, now := terms.Key{Space: 1, Hi: 1 << 40}, time.Now()
	p.granted(hot, 1, 5000, now)
	for i := range uint64(100_000) {
		p.granted(terms.Key{Space: 1, Hi: i}, 0, s.Min, now.Add(time.Second))
	}
	if got := p.last(hot); got != 5000 {
		t.Errorf("its step is known as %d", got)
	}
	for i := range uint64(100_000) {
		p.granted(terms.Key{Space: 1, Hi: i}, 0, s.Min, now.Add(time.Hour))
	}
	if got := p.last(hot); got != s.Min {
		t.Errorf("after an hour without a reservation its step is still known as %d", got)
	}
}

func TestPrefetchIsRequestedRepeatedlyAsReservedRangeRunsOut(t *testing.T) {
	for _, c := range []struct {
		steps Steps
		step  terms.Seq
		at    []terms.Seq
	}{
		{Fixed(100), 100, []terms.Seq{49, 31, 15, 7, 3, 1, 0}},
		{Steps{Adaptive: true, Min: 10, Max: 10_000, Target: time.Minute}, 100, []terms.Seq{31, 15, 7, 3, 1, 0}},
		{Steps{Adaptive: true, Min: 10, Max: 10_000, Target: time.Minute}, 10_000, []terms.Seq{4999, 4095, 2047, 1023, 511, 255, 127, 63, 31, 15, 7, 3, 1, 0}},
	} {
		p, k := newSpaceSteps("", c.steps), terms.Key{Space: 1, Hi: 7}
		p.granted(k, 1, c.step, time.Now())
		var at []terms.Seq
		for left := c.step - 1; ; left-- {
			if p.runsLow(k, left, 1) {
				at = append(at, left)
			}
			if left == 0 {
				break
			}
		}
		if len(at) != len(c.at) {
			t.Errorf("%+v, step %d: asked at %v, want %v", c.steps, c.step, at, c.at)
			continue
		}
		for i := range at {
			if at[i] != c.at[i] {
				t.Errorf("%+v, step %d: asked at %v, want %v", c.steps, c.step, at, c.at)
				break
			}
		}
	}
}

func TestInvalidStepsAreRejected(t *testing.T) {
	for _, s := range []Steps{
		{}, Fixed(terms.MaxSeq + 1),
		{Adaptive: true, Max: 10, Target: time.Minute},
		{Adaptive: true, Min: 11, Max: 10, Target: time.Minute},
		{Adaptive: true, Min: 1, Max: 1 << 31, Target: time.Minute},
		{Adaptive: true, Min: 1, Max: 10},
	} {
		if s.Check() == nil {
			t.Errorf("%+v is taken", s)
		}
	}
}

func BenchmarkAdaptiveLast(b *testing.B) {
	p := newSpaceSteps("", Steps{Adaptive: true, Min: 10, Max: 10_000, Target: time.Minute})
	now := time.Now()
	for i := range uint64(100_000) {
		p.granted(terms.Key{Space: 1, Hi: i}, 1, 100, now)
	}
	i := uint64(0)
	for b.Loop() {
		i++
		p.last(terms.Key{Space: 1, Hi: i % 100_000})
	}
}

func TestAdaptiveSpaceWithFewKeysTakesLittleMemory(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	const spaces = 100
	for range spaces {
		p := newSpaceSteps("", Adaptive())
		for i := range uint64(10) {
			p.granted(terms.Key{Space: 1, Hi: i}, 0, p.Min, time.Now())
		}
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / spaces; each > 100<<10 {
		t.Errorf("a space with ten keys takes %d KB", each>>10)
	}
}
