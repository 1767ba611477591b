package rpc

import (
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Protobuf lets a packed list arrive in several records, as when encoded messages are concatenated.
func TestPackedListInSeveralRecordsKeepsAllKeys(t *testing.T) {
	var encoded []byte
	for _, uids := range [][]uint64{{1, 2}, {3, 4}} {
		part, err := (&seqpb.AllocRequest{Uids: uids}).Marshal(nil)
		if err != nil {
			t.Fatal(err)
		}
		encoded = append(encoded, part...)
	}
	var q seqpb.AllocRequest
	if err := q.Unmarshal(encoded); err != nil || !slices.Equal(q.Uids, []uint64{1, 2, 3, 4}) {
		t.Errorf("got %v, %v", q.Uids, err)
	}
}
