package state_test

import (
	"testing"

	. "github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

// The next owner would continue a missing key from its floor, and so repeat numbers.
func TestSectionIsNotHandedOverWithAnIncompleteParcel(t *testing.T) {
	w := newOneOwner(t)
	w.apply(SetVersion{Version: MaxVersion})
	w.must(Op{Kind: OpReserve, Step: 100})
	var b parcel.Builder
	b.Add(parcel.Counter{Key: w.key, Cur: 5, Bound: 100})
	release := Op{Kind: OpRelease, Next: 2, Keys: 1}
	w.expect(1, release, OpResult{Refusal: RefusedInvalid, SectionEpoch: 1})
	w.must(Op{Kind: OpPack, Packed: b.Parts()[0]})
	w.expect(1, Op{Kind: OpRelease, Next: 2, Keys: 2}, OpResult{Refusal: RefusedInvalid, SectionEpoch: 1})
	w.must(release)
}
