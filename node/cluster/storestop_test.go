package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestStoreGetsMoreTimeToStopWhileSectionsAreReleased(t *testing.T) {
	const limit = time.Hour
	c := start(t, Options{Stores: 1, Allocs: 2, LeaseTTL: time.Minute})
	testenv.Eventually(t, time.Minute, "both AllocSvrs own sections", func() bool {
		owners := map[uint64]bool{}
		must(t, c.Store(0).Inspect(func(_ uint64, st *state.State) {
			for _, sec := range st.Sections {
				owners[uint64(sec.Owner)] = true
			}
		}))
		return len(owners) == 2 && !owners[0]
	})
	// The store waits for this node's sections, while the other node releases its own.
	c.Alloc(1).Kill()

	ctx, cancel := notify.WithWatchdog(context.Background(), limit)
	begin, stopped := time.Now(), make(chan error)
	go func() { stopped <- c.Store(0).Shutdown(ctx) }()
	defer func() {
		cancel()
		<-stopped
	}()
	testenv.Eventually(t, time.Minute, "the time starts again", func() bool {
		elapsed := time.Since(begin)
		left, _ := notify.WatchdogLeft(ctx)
		return elapsed+left > limit
	})
}

// After a crash, a store knows only its last checkpoint until a leader tells it what is committed.
func TestStoreThatHasAppliedNothingStopsWithoutALeader(t *testing.T) {
	c := start(t, Options{Stores: 3, Allocs: 1})
	c.allocs[0].kill()
	for _, m := range c.stores {
		m.kill()
	}
	alone := c.stores[0]
	must(t, c.restartStore(alone))
	must(t, alone.node.Inspect(func(_ uint64, st *state.State) {
		if len(st.Stores) > 0 {
			t.Errorf("the store knows %d stores, so the test proves nothing", len(st.Stores))
		}
	}))

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	alone.running = false
	must(t, alone.node.Shutdown(ctx))
}
