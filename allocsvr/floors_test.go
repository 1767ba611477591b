package allocsvr

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
)

func TestIdleKeyPersistsItsLastNumberOnceAndStaysInMemory(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a := r.boot("a1")
		r.store.Assign("a1")
		settle()
		quiet, busy := uid(1), uid(2)
		a.take(t, quiet, 7)
		a.take(t, busy, 1)
		reserved := r.store.Record(quiet)
		for range 10 {
			time.Sleep(time.Second)
			a.take(t, busy, 1)
		}
		if got := r.store.Record(quiet); got.Floor != 7 || got.Bound != reserved.Bound || got.Epoch != reserved.Epoch {
			t.Errorf("the quiet key is stored as %+v, and was %+v", got, reserved)
		}
		if got := r.store.Record(busy); got.Floor != 0 {
			t.Errorf("the busy key was recorded: %+v", got)
		}

		time.Sleep(10 * time.Second)
		batches := len(r.store.Executed())
		time.Sleep(time.Minute)
		a.wantNext(t, quiet, 8)
		if more := len(r.store.Executed()) - batches; more != 0 {
			t.Errorf("%d batches for recorded keys", more)
		}

		time.Sleep(10 * time.Second)
		if q, b := r.store.Record(quiet), r.store.Record(busy); q.Floor != 8 || b.Floor != 11 {
			t.Errorf("floors %d and %d, want 8 and 11", q.Floor, b.Floor)
		}
	})
}
