package allocsvr

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Some keys migrate to another Set, but their old owner misses the confirmation and keeps them in
// memory. These leftover keys must not block a later handover.
func TestHandoverSucceedsAfterSomeKeysMigratedAway(t *testing.T) {
	for _, others := range []int{10, 5000} {
		for _, crash := range []bool{true, false} {
			t.Run(fmt.Sprintf("others=%d/crash=%t", others, crash), func(t *testing.T) {
				inRig(t, storetest.Config{}, func(r *rig) {
					a, b := bootPair(r)
					a.take(t, uid(1), 57) // a key in the migrating range
					asks := make([]issue.Ask, others)
					for i := range asks { // keys in the same section but outside the range
						asks[i] = issue.Ask{Key: uid(uint64(8+8*(i/256))<<8 | uint64(i%256)), N: 7}
					}
					a.Local().AllocEach(context.Background(), asks, 5*time.Second)
					for i := range asks {
						if asks[i].Err != nil {
							t.Fatal(asks[i].Err)
						}
					}
					bystander := uid(5 << 8)
					a.take(t, bystander, 7)
					settle()
					a.net.Fates(storetest.LoseRequest, storetest.LoseRequest, storetest.LoseRequest, storetest.LoseRequest)
					p := r.store.Freeze(migratingRange)
					time.Sleep(10 * time.Millisecond)
					if got := p.Vacate("a1", uid(1), 57); got != state.OK {
						t.Fatalf("not vacated: %v", got)
					}
					if crash {
						a.Kill()
					}
					if got := p.Seal(); got != state.OK {
						t.Fatalf("not sealed: %v", got)
					}
					p.Commit(false)
					if crash {
						a = r.boot("a1")
					}
					session := r.store.SessionOf("a1")
					r.store.Move("b1", 0)
					time.Sleep(10 * time.Second)
					if now := r.store.SessionOf("a1"); now != session {
						t.Errorf("session %d was given up for %d", session, now)
					}
					if node, _ := r.store.Owner(0); node != "b1" {
						t.Fatalf("the section is of %q", node)
					}
					b.wantNext(t, asks[0].Key, 8)
					a.wantNext(t, bystander, 8)
				})
			})
		}
	}
}
