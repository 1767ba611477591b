package leader

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// A lagging follower receives up to raftnode.MaxAppendEntries entries in one request. That request
// must fit within raftnode.IOTimeout on a 100 Mbit/s link.
func TestLargestAppendRequestFitsWithinIOTimeout(t *testing.T) {
	const linkBytes = 100e6 / 8
	b := state.Batch{Session: 1 << 20, Incarnation: 1 << 10, Seq: 1 << 40}
	for range batchOpsMax {
		b.Ops = append(b.Ops, state.Op{Kind: state.OpReserve, Key: terms.Key{Space: 2, Hi: 1, Lo: 1}, Epoch: 1 << 20, Cur: 1 << 40, Step: 1 << 20})
	}
	request := len(codec.EncodeCommand(nil, b)) * raftnode.MaxAppendEntries
	if most := int(linkBytes * raftnet.IOTimeout.Seconds()); request > most {
		t.Fatalf("%d MB, %d MB can be sent", request>>20, most>>20)
	}
}
