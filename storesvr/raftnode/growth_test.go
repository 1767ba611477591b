package raftnode

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A restore's margin depends on the measured growth, so imported numbers must count as soon as their
// entry is applied.
func TestImportedKeysCountAsGrowthOnce(t *testing.T) {
	f, _ := testFSM(&durable.MemoryIdentity{})
	if err := f.load(); err != nil {
		t.Fatal(err)
	}
	f.appendedAt = time.Unix(1, 0)
	apply := func(c state.Command) {
		t.Helper()
		if rep, err := f.change(f.st.Applied+1, c); err != nil || rep.Refusal != state.OK {
			t.Fatalf("%+v: %v, %v", c, rep.Refusal, err)
		}
	}
	apply(state.Genesis{Cluster: "c", ClusterID: "id", Set: "s1", Sections: 1, Spaces: terms.DefaultSpaces()}.OwningAll())
	apply(state.Register{Node: "a1", Addr: "a1:7100"})
	apply(state.Assign{Assignments: []state.Assignment{{To: 1}}})

	uid := uint64(0)
	// growthOf imports new keys in one entry, and returns the growth since a backup just before it.
	growthOf := func(values ...terms.Seq) uint64 {
		before := f.meter.Cut().Total
		batch := state.Batch{Session: 1, Incarnation: 1, Seq: terms.BatchSeq(f.st.Applied)}
		for _, value := range values {
			uid++
			batch.Ops = append(batch.Ops, state.Op{Kind: state.OpAdvance, Epoch: 1, Key: terms.Key{Space: 1, Hi: uid}, To: value, Issued: true})
		}
		apply(batch)
		return f.meter.Read().Total - before
	}
	got := [...]uint64{growthOf(5, 900, 70), growthOf(), growthOf(30)}
	if want := [...]uint64{900, 0, 30}; got != want {
		t.Errorf("growth %v, want %v", got, want)
	}
}
