package dispatch

import (
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestPositionOfFixedKeysHoldsForAllOfThem(t *testing.T) {
	at := &seqpb.WatchPosition{History: 1, Index: 2}
	fresh := newPositionFilter(2, false)
	if fresh.filter(&seqpb.KeyValues{Index: []uint32{0, 0}, Position: at}) != nil {
		t.Error("a position has passed before the second key's value")
	}
	if fresh.filter(&seqpb.KeyValues{Index: []uint32{1}, Position: at}) != at {
		t.Error("the position is withheld although both keys have values")
	}
	if newPositionFilter(2, true).filter(&seqpb.KeyValues{Failures: []*seqpb.Failure{{}}, Position: at}) != nil {
		t.Error("a position has passed a key that is no longer watched")
	}
}
