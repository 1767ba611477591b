package testenv

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

type failure struct{ message string }

func (*failure) Helper() {}

func (f *failure) Fatalf(format string, args ...any) { f.message = fmt.Sprintf(format, args...) }

func TestPollingEndsWhenTheConditionHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, want := range []time.Duration{0, 37 * time.Millisecond, time.Second} {
			start := time.Now()
			if got := Eventually(t, time.Second, "time passes", func() bool { return time.Since(start) >= want }); got != want {
				t.Errorf("took %v, want %v", got, want)
			}
		}
	})
}

func TestPollingReportsTheLastErrorAndPacesSlowChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f failure
		checks := 0
		EventuallySucceeds(&f, time.Second, func() error {
			time.Sleep(20 * time.Millisecond)
			checks++
			return fmt.Errorf("check %d", checks)
		})
		if want := "timed out after 1s: check 11"; f.message != want {
			t.Errorf("got %q, want %q", f.message, want)
		}
	})
}

func TestSeedComesFromTheEnvironment(t *testing.T) {
	draw := func(seed string) uint64 {
		t.Setenv("SEQ_SEED", seed)
		return Rand(5, 0).Uint64()
	}
	if draw("") != draw("1") {
		t.Error("the default seed is not 1")
	}
	if draw("1") == draw("2") {
		t.Error("another seed gives the same sequence")
	}
}
