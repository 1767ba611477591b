package issue

import (
	"testing"
	"time"
)

func TestWatchIntervalGrowsWithWatchedKeys(t *testing.T) {
	if watchPause(watchInterval, 1000) != watchInterval {
		t.Error("few keys stretch the interval")
	}
	if d := watchPause(watchInterval, 1<<20); d < time.Second || d > 2*time.Second {
		t.Errorf("a million keys are looked at every %v", d)
	}
}
