package bench

import (
	"math"
	"slices"
	"testing"
)

func TestChatWorkloadUsesExpectedNumberOfKeysPerCall(t *testing.T) {
	c := &config{workload: workloadChat, dist: distZipf, keys: groupSize, seed: 1}
	mean, most := c.keysPerCall()
	choose, buf, total := newChooser(c, 0), make([]int, most), 0
	const messages = 100_000
	for range messages {
		keys := choose.message(buf)
		total += len(keys)
		if slices.Sort(keys); keys[len(keys)-1] >= c.keys || len(slices.Compact(keys)) != len(keys) {
			t.Fatalf("keys are repeated or out of range: %v", keys)
		}
	}
	if got := float64(total) / messages; math.Abs(got-mean) > 0.03 {
		t.Errorf("%.2f keys per message, want %.2f", got, mean)
	}
}
