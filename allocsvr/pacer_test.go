package allocsvr

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// The rig's clock is virtual, so updates that are sent together have the same time.
func TestRouteChangeReachesManyStreamsInSmallBursts(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		const streams = 10 * pushBurst
		a, _ := bootPair(r)
		ctx, cancel := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		stuck, sent := make(chan *seqpb.RouteTable), make(chan *seqpb.RouteTable)
		for _, to := range []chan *seqpb.RouteTable{stuck, sent} {
			for range streams {
				wg.Go(func() { _ = a.WatchRoutes(&seqpb.RoutesRequest{}, &watcher{ctx: ctx, sent: to}) })
				<-to
			}
		}
		for _, sec := range allSections {
			r.store.Move("b1", sec)
		}
		together, versions := map[time.Time]int{}, map[uint64]int{}
		for quiet := false; !quiet; {
			select {
			case update := <-sent:
				together[time.Now()]++
				versions[update.Sets[0].Version]++
			case <-time.After(time.Second):
				quiet = true
			}
		}
		for _, n := range together {
			if n > pushBurst {
				t.Errorf("%d updates were sent at once, want at most %d", n, pushBurst)
			}
		}
		if n := versions[a.Routes().Load().Sets[0].Version]; n != streams {
			t.Errorf("%d of %d streams got the latest routes beside consumers that do not read", n, streams)
		}
	})
}
