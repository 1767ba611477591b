package backoff

import (
	"math"
	"testing"
	"time"
)

func TestPausesDoubleUpToTheLongest(t *testing.T) {
	p := Policy{First: 10, Longest: 50}
	for pauses, want := range map[int]time.Duration{0: 10, 1: 20, 2: 40, 3: 50, 63: 50, math.MaxInt: 50} {
		if got := p.Ceiling(pauses); got != want {
			t.Errorf("after %d pauses: %v, want %v", pauses, got, want)
		}
	}
}

func TestJitterShortensAPauseByUpToAHalf(t *testing.T) {
	p := Policy{First: 100, Longest: 100}
	for random, want := range map[float64]time.Duration{0: 50, 0.5: 75, 0.999: 99} {
		if got := p.DelayWith(0, random); got != want {
			t.Errorf("with %v: %v, want %v", random, got, want)
		}
	}
}
