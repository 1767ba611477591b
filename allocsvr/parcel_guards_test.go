package allocsvr

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

func TestPackedSectionIsNotServedAgainInItsEpochAfterACrash(t *testing.T) {
	inRig(t, storetest.Config{Sections: 1}, func(r *rig) {
		a, _ := bootPair(r)
		a.take(t, uid(1), 5)
		a.net.Fates(storetest.LoseRequest)
		r.store.Move("b1", 0)
		time.Sleep(8 * time.Millisecond) // before the retry
		a.Kill()
		if node, _ := r.store.Owner(0); node != "a1" {
			t.Fatalf("the release has arrived, and %q owns the section", node)
		}
		r.store.Keep(0)
		a = r.boot("a1")
		time.Sleep(time.Second)
		if r.operations(state.OpRelease) == 0 {
			t.Error("the next process did not complete the release")
		}
		r.store.Assign("a1")
		settle()
		a.wantNext(t, uid(1), 6)
	})
}

// The stores release all keys of such a part, so one that stayed would issue numbers that nobody has reserved.
func TestPartThatFitsOnlyInPartLeavesNoKeyInTheArena(t *testing.T) {
	inRig(t, storetest.Config{Sections: 1}, func(r *rig) {
		a := r.boot("a1", resident)
		r.store.Assign("a1")
		b := r.boot("b1", resident, func(c *Config) { c.Region = region.NewHeap("full", 2<<20) })
		const keys = 8 * parcel.PartKeys // The last part fills the file system.
		touchAll(t, a, keys, everyUID, 1)
		r.store.Move("b1", 0)
		for r.operations(state.OpAccept) == 0 {
			time.Sleep(time.Millisecond)
		}
		if st := b.Stats(); st.Spilled != parcel.PartKeys || st.Keys != keys-parcel.PartKeys {
			t.Errorf("%d keys were released, and %d are held", st.Spilled, st.Keys)
		}
		settle()
		for u := uint64(0); u < keys; u += 500 {
			b.wantNext(t, uid(u), 2)
			if bound := r.store.Record(uid(u)).Bound; bound < 2 {
				t.Errorf("2 was issued, and the stored bound is %d", bound)
			}
		}
	})
}
