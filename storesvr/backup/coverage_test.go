package backup

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

type measuredSource struct {
	source
	growth atomic.Uint64
	closed atomic.Bool
}

func (s *measuredSource) Coverage(bool) (state.Coverage, bool) {
	return state.Coverage{MadeMS: time.Now().UnixMilli(), BootstrapID: "id", Growth: s.growth.Load()}, !s.closed.Load()
}

func TestLargeCounterIncreaseTriggersBackupWhileSetIsInService(t *testing.T) {
	cfg := KeeperConfig{Dir: t.TempDir(), Every: time.Hour, Keep: 9, Set: "s1", Node: "n1", Logger: zap.NewNop()}
	synctest.Test(t, func(t *testing.T) {
		from := &measuredSource{}
		k := NewKeeper(cfg, from)
		go k.Run(t.Context())
		expect := func(after time.Duration, files int, when string) {
			synctest.Sleep(after)
			if got := k.files(); len(got) != files {
				t.Fatalf("%s: %q, want %d backups", when, got, files)
			}
		}
		expect(time.Second, 1, "at the start")
		from.growth.Add(500_000)
		expect(time.Minute, 1, "within the margin")
		from.growth.Add(5_000_000)
		expect(time.Second, 2, "after a jump")
		from.closed.Store(true)
		expect(3*time.Hour, 2, "while closed")

		restarted := NewKeeper(cfg, from)
		if restarted.Load(); restarted.Covers() != k.Covers() {
			t.Errorf("after a restart it covers %+v, want %+v", restarted.Covers(), k.Covers())
		}
	})
}
