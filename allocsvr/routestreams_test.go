package allocsvr

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestRouteChangeReachesManyStreamsOnlyInTheirTurn(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		const streams = 160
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
		var turns []admission.Room
		for !a.admission.NeedsTurn(1) {
			turn, _ := a.admission.Turn(admission.Work{Keys: 1000}, nil)
			turns = append(turns, turn)
		}
		for _, sec := range allSections {
			r.store.Move("b1", sec)
		}
		select {
		case <-sent:
			t.Fatal("an update was sent while other work had the CPU")
		case <-time.After(time.Second):
		}
		for i := range turns {
			turns[i].Leave()
		}
		versions := map[uint64]int{}
		for quiet := false; !quiet; {
			select {
			case update := <-sent:
				versions[update.Sets[0].Version]++
			case <-time.After(time.Second):
				quiet = true
			}
		}
		if n := versions[a.Routes().Load().Sets[0].Version]; n != streams {
			t.Errorf("%d of %d streams got the latest routes beside consumers that do not read", n, streams)
		}
	})
}
