package dispatch

import (
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// An SDK sends further batches of a space once it has a first reply. In an exact space that reply has
// no numbers, so the node sends it only if the real one is late. That saves a write. It also makes the
// batches of every SDK release grow with the load, instead of multiplying.
const (
	emptyReplyAfter = 10 * time.Millisecond
	// This is less than the time after which an SDK takes a node for dead.
	emptyReplyAfterIfCongested = 120 * time.Millisecond
	// For a batch of pipelinedKeys the write hardly counts, and a prompt reply lets the next batch join the
	// next commit.
	pipelinedKeys = 16
)

func withholdsFirstReply(items []Item, first *seqpb.AllocReply) bool {
	return len(first.Index) == 0 && items[0].Space.Exact && (len(items) < pipelinedKeys || first.Congested)
}

// withLateFirstReply returns a function that sends the replies to a request. It sends the empty one
// unless another comes in time. queued is how long the request has already waited.
func withLateFirstReply(empty seqpb.AllocReply, queued time.Duration, send func(*seqpb.AllocReply),
) func(*seqpb.AllocReply) {
	after := emptyReplyAfter
	if empty.Congested {
		after = emptyReplyAfterIfCongested
	}
	var first sync.Once // Its lock also keeps the empty reply from following the last one.
	timer := time.AfterFunc(after-queued, func() { first.Do(func() { send(&empty) }) })
	return func(rep *seqpb.AllocReply) {
		first.Do(func() {
			timer.Stop()
			rep.Prefer = empty.Prefer
		})
		send(rep)
	}
}
