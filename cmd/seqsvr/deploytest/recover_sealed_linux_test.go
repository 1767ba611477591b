package deploytest_test

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// The first Set is lost when s2 has sealed a chunk for s3. The test sends the lost Set's last commands itself,
// because a real migration stays at that step for only a few milliseconds.
func TestRecoveryReturnsASealedChunkThatNobodyHasServed(t *testing.T) {
	isolated(t, func(n *network) {
		first := n.start(plain(1, "n1", ""))
		awaitReady(first)
		n.startSet(2)
		n.startSet(3)
		n.run(ctlAt(1) + "set move --from s1 --to s2 --range 0-1000 --yes;" + ctlAt(1) + "alloc 7 500")
		n.run("mkdir b;" + ctlAt(1) + "backup b/chat.seqbackup")
		status := n.run(ctlAt(1) + "status --output json")
		id := regexp.MustCompile(`"cluster_id": ?"(.*?)"`).FindStringSubmatch(status)[1]
		first.kill()
		n.run("rm -r 10.0.0.1/lib/data 10.0.0.1/shm/*")

		chunk := sets.Range{Space: 1, Last: 99}
		n.commitInSet(id, 3, state.Import{Move: 2, Part: 1, Range: chunk, From: "s2"})
		n.commitInSet(id, 2, state.Freeze{Move: 2, Part: 1, Range: chunk, To: "s3"})
		n.commitInSet(id, 2, state.Seal{Move: 2, Part: 1})

		n.run(recoverLine(first, "--backup b"), "move 2 to Set s2 without a gap")
		awaitReady(first.start())
		n.run(ctlAt(1)+"-o json alloc 7", `"first":2,`)
		n.run(ctlAt(1) + "set move --from s2 --to s3 --range 0-100 --yes")
		n.run(ctlAt(1)+"-o json alloc 7", `"first":3,`)
		n.run(ctlAt(1)+"-o json alloc 500", `"first":2,`)
	})
}

// commitInSet repeats a command of a migration until the Set on a machine accepts it.
func (n *network) commitInSet(clusterID string, i int, c state.Command) {
	n.Helper()
	conn, err := rpc.Dialer{}.Sets(fmt.Sprintf("10.0.0.%d:7110", i))
	n.must(err)
	defer conn.Close()
	q := &seqpb.SetCommandRequest{ClusterId: clusterID, Set: fmt.Sprint("s", i), Command: codec.EncodeCommand(nil, c)}
	n.await(fmt.Sprintf("Set %s to accept a %T", q.Set, c), func() bool {
		reply, err := conn.Command(n.Context(), q)
		if err != nil {
			return false
		}
		outcome, err := codec.DecodeReply(reply.Outcome)
		return err == nil && outcome.Refusal == state.OK
	})
}
