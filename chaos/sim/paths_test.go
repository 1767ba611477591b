package sim

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Production finds these paths by type assertion or enters them at a threshold, so a simulation
// that bypassed them would still pass.
func TestSimulationReadsAheadCheckpointsFlushesAndStreams(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rep := simulate(t, varied(t, 1))
	checkReport(t, rep)
	t.Log(summary([]Report{rep}))
	// A store also checkpoints when it stops, so a few would not show that a threshold was reached.
	const least = 20
	if p := rep.paths; min(p.readAhead, p.checkpoints, p.flushes, p.streamed) < least {
		t.Errorf("counted %+v, want at least %d of each", p, least)
	}
}

func TestThresholdsVaryBySeedAndIncludeTheDefaults(t *testing.T) {
	seen := map[thresholds]bool{}
	for i := range uint64(50) {
		at := thresholdsOf(1+i*filesEvery, "s1")
		at.flushSpread = 0
		seen[at] = true
	}
	if len(seen) < 10 || !seen[thresholds{}] {
		t.Errorf("50 seeds gave only %+v", seen)
	}
}
