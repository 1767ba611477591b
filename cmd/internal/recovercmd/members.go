package recovercmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

// askTimeout bounds the wait for stores that are presumed dead.
const askTimeout = 2 * time.Second

// dialer returns one with the node's certificate, and without a token.
func (r *Recovery) dialer() (rpc.Dialer, error) {
	own, err := r.store.Security.Open(r.store.Cluster, r.store.Node, zap.NewNop())
	if err != nil || own == nil {
		return rpc.Dialer{}, err
	}
	return rpc.Dialer{TLS: own.ToNodes()}, nil
}

// predecessors adds the stores in the settings and the data directory's bootstrap ID to those that the plan knows.
func (r *Recovery) predecessors(p *recovery.Plan) recovery.Predecessors {
	pre := p.Predecessors()
	for _, peer := range r.store.PeerList {
		pre.Stores = append(pre.Stores, peer.RPCAddr)
	}
	if r.alloc != nil {
		pre.Stores = append(pre.Stores, r.alloc.Stores...)
	}
	pre.Stores = slices.Compact(slices.Sorted(slices.Values(pre.Stores)))
	id, _, _ := disk.LoadIdentity(r.store.Data)
	pre.BootstrapIDs = append(pre.BootstrapIDs, id.BootstrapID, id.SupersededBy)
	return pre
}

// checkMembers refuses the recovery if it would leave two Raft groups serving the same keys, or lose the data of a
// running member. A store without a leader has not applied the end of its log, so nothing that it reports could prove
// its data to be older.
func (r *Recovery) checkMembers(ctx context.Context, out io.Writer, p *recovery.Plan) error {
	g := &p.Settings().Genesis
	var running []string
	for _, reply := range askAll(ctx, askTimeout, r.predecessors(p).Stores, func(ctx context.Context, addr string) (*seqpb.FoundingReply, error) {
		conn, err := r.others.dialer.Store(addr)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		return conn.Founding(ctx, &seqpb.FoundingRequest{})
	}) {
		switch {
		case reply.Set == "" && reply.HasLog: // It has restarted, and cannot apply its log without a leader.
			running = append(running, reply.Node)
		case reply.Set != g.Set:
		case reply.Members != nil, status.Supersedes(reply.Founding, g.BootstrapID):
			return fmt.Errorf("%s still runs Set %s: nothing was changed: if that Set serves, start this node as usual, on an empty "+
				"directory if its data is lost or refused; if it is closed, stop its stores, and repeat this command", reply.Node, reply.Set)
		default:
			running = append(running, reply.Node)
		}
	}
	slices.Sort(running)
	for _, node := range slices.Compact(running) {
		if !r.exclude.Has(node) {
			return fmt.Errorf("%[1]s is running, and may have newer data of Set %[2]s: nothing was changed: stop %[1]s, save its data with "+
				"seqctl backup %[1]s.seqbackup --data DIR, and repeat this command with --backup %[1]s.seqbackup; or give that data up with %[3]s",
				node, g.Set, recovery.Flag(node))
		}
		fmt.Fprintf(out, "leaving out %s: numbers that only it has can repeat\n", node)
	}
	return nil
}

// askAll asks all addresses at once, and returns the replies that arrive in time.
func askAll[R any](
	ctx context.Context, timeout time.Duration, addrs []string, ask func(context.Context, string) (*R, error),
) []*R {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	replies := notify.Parallel(addrs, func(addr string) *R {
		if reply, err := ask(ctx, addr); err == nil {
			return reply
		}
		return nil
	})
	return slices.DeleteFunc(replies, func(r *R) bool { return r == nil })
}
