package dispatch

import (
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// An SDK sends further batches of a space once it has a first reply. In an exact space that reply has no
// numbers, and only lets the next batch join the next commit. In two cases the node therefore sends it only
// if the commit is late. A request for one key probably comes from a lone caller, who has no next batch, so
// the node saves a write. And a congested node wants fewer and larger batches from every SDK release.
const (
	emptyReplyAfter = 10 * time.Millisecond
	// This is less than the time after which an SDK takes a node for slow.
	emptyReplyAfterIfCongested = 120 * time.Millisecond
)

func withholdsFirstReply(items []Item, first *seqpb.AllocReply) bool {
	return len(first.Index) == 0 && items[0].Space.Exact && (len(items) == 1 || first.Congested)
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
