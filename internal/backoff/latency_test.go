package backoff

import (
	"testing"
	"time"
)

func TestLimitRisesAtOnceAndFallsGradually(t *testing.T) {
	var e Latency
	if e.Mean() != 0 || e.Limit() != 0 {
		t.Fatalf("without samples: mean %v, limit %v", e.Mean(), e.Limit())
	}
	add := func(n int, took time.Duration) {
		for range n {
			e.Add(took)
		}
	}
	add(100, 2*time.Millisecond)
	if e.Mean() != 2*time.Millisecond || e.Limit() != 3*time.Millisecond {
		t.Errorf("after equal samples: mean %v, limit %v", e.Mean(), e.Limit())
	}
	add(1, 400*time.Millisecond)
	if e.Limit() < 400*time.Millisecond {
		t.Errorf("one slow sample raised the limit only to %v", e.Limit())
	}
	add(1, 2*time.Millisecond)
	if e.Limit() < 300*time.Millisecond {
		t.Errorf("one fast sample lowered the limit to %v", e.Limit())
	}
	add(60, 2*time.Millisecond)
	if e.Limit() > 4*time.Millisecond {
		t.Errorf("after many fast samples, the limit is still %v", e.Limit())
	}
}
