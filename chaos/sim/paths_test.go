package sim

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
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

func TestScenariosPipelineEntriesAndBatches(t *testing.T) {
	t.Parallel()
	scenario := trap{tune: oneSection, play: func(p *play) {
		p.mustAlloc(one, 5, 5*time.Second)
		time.Sleep(time.Second)
		var methods sync.Map
		p.net.Hook(func(m *network.Message) network.Verdict {
			if q, ok := m.Body.(*raft.AppendEntriesRequest); ok && len(q.Entries) > 0 || batchOf(m) != nil {
				methods.Store(m.Method, true)
			}
			return network.Verdict{Exact: true}
		})
		p.mustAlloc(one+1, 5, 5*time.Second)
		for method, want := range map[string]bool{"Commit": true, "Raft pipelined append": true, "Raft append": false} {
			if _, used := methods.Load(method); used != want {
				t.Errorf("%s was used: %v", method, used)
			}
		}
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
}
