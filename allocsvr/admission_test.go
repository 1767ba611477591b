package allocsvr

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestAdvancesAndGapsWaitForRoomAtTheStores(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		n := r.boot("a1")
		n.wantNext(t, uid(1), 1)
		for class, call := range map[admission.Class]func() error{
			admission.Allocation: func() error {
				_, err := n.Advance(context.Background(), &seqpb.AdvanceRequest{Uids: []uint64{2}, To: []uint64{50}})
				return err
			},
			admission.Read: func() error {
				_, err := n.Gaps(context.Background(), &seqpb.GapsRequest{Uids: []uint64{2}})
				return err
			},
		} {
			const busyFor = 100 * time.Millisecond
			began := time.Now()
			for range 100 { // The window cannot widen that far.
				room := n.admission.Stores(class).Take(1000)
				time.AfterFunc(busyFor, room.Leave)
			}
			for {
				room, err := n.admission.Stores(class).Wait(context.Background(), admission.Work{Keys: 16})
				if err != nil {
					break
				}
				time.AfterFunc(busyFor, room.Leave)
			}
			if err := call(); err != nil || time.Since(began) < busyFor {
				t.Errorf("%v: %v after %v", class, err, time.Since(began))
			}
		}
	})
}

func TestRefusalsAtMaxInFlightAreCounted(t *testing.T) {
	for class, call := range map[admission.Class]func(*node, uint64) ([]*seqpb.Failure, error){
		admission.Allocation: func(n *node, uid uint64) ([]*seqpb.Failure, error) {
			rep, err := n.Alloc(context.Background(), &seqpb.AllocRequest{Uids: []uint64{uid}})
			return rep.GetFailures(), err
		},
		admission.Read: func(n *node, uid uint64) ([]*seqpb.Failure, error) {
			rep, err := n.Current(context.Background(), &seqpb.CurrentRequest{Uids: []uint64{uid}})
			return rep.GetFailures(), err
		},
	} {
		inRig(t, storetest.Config{Auto: true}, func(r *rig) {
			n := r.boot("a1", func(c *Config) { c.MaxInFlight = 8 })
			n.wantNext(t, uid(0), 1)
			var callers sync.WaitGroup
			var refused atomic.Uint64
			for i := range uint64(20) {
				callers.Go(func() {
					if failures, err := call(n, 1+i); err != nil || len(failures) > 0 {
						refused.Add(1)
					}
				})
			}
			callers.Wait()
			counted := n.admission.Refusals()[admission.Source{Class: class, User: access.Anonymous}]
			if counted == 0 || counted != refused.Load() {
				t.Errorf("%v: %d calls were refused, and the node counts %v", class, refused.Load(), n.admission.Refusals())
			}
		})
	}
}

func TestRefusalAtTheStoresFailsOnlyTheColdKeysOfABatch(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		n := r.boot("a1")
		n.wantNext(t, uid(1), 1)
		for stores := n.admission.Stores(admission.Allocation); stores.Load() < 100; {
			stores.Take(1000)
		}
		req := &seqpb.AllocRequest{Uids: []uint64{1}, TimeoutMs: 100}
		for cold := range uint64(20) { // They are too many for the window's spare room.
			req.Uids = append(req.Uids, 2+cold)
		}
		rep, err := n.Alloc(context.Background(), req)
		if err != nil || rep.First[0] != 2 || len(rep.Failures) != 20 {
			t.Fatalf("the warm key took a number, but the reply is %+v, %v", rep, err)
		}
	})
}
