package allocsvr

import (
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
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
