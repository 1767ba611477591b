package testenv

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// In a plain synctest bubble, this crashes the race detector.
func TestBubblesSurviveTimersThatAreDueAtOnce(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	t.Cleanup(func() {
		if after := runtime.GOMAXPROCS(0); after != before {
			t.Errorf("GOMAXPROCS is %d after the bubbles, want %d", after, before)
		}
	})
	for name, timers := range map[string]int{"ends first": 2000, "ends last": 20_000} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			Bubble(t, func(*testing.T) {
				var readers sync.WaitGroup
				for range 8 {
					readers.Go(func() {
						for range timers {
							<-time.After(0)
						}
					})
				}
				readers.Wait()
			})
		})
	}
}
