package sim

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// The port stays blocked for up to 10 s. The downtime limits are shorter, so the cluster must work
// around the blocked port.
func TestKeysStayAvailableWhenPortIsBlocked(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for fault, limit := range map[string]time.Duration{"block-alloc-port": 7 * time.Second, "block-leader-port": 5 * time.Second} {
		t.Run(fault, func(t *testing.T) {
			o := Options{
				Faults: Faults{fault: 1}, Weather: network.Calm(), Limits: map[string]time.Duration{fault: limit},
				GapMin: 15 * time.Second, GapMax: 16 * time.Second, Duration: 90 * time.Second, UIDs: 4, Names: 2,
			}
			runSeeds(t, o, 2, func(t *testing.T, rep Report) {
				if rep.Faults[fault] < 3 {
					t.Errorf("only %d faults were injected", rep.Faults[fault])
				}
			})
		})
	}
}
