package storesvr

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/moves"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// BenchmarkMove migrates idle keys between two Sets of three nodes each. The nodes use real files
// and run in this process; calls between the Sets bypass the network.
func BenchmarkMove(b *testing.B) {
	const keys = 200_000
	of := map[string]*atomic.Pointer[realGroup]{"s1": {}, "s2": {}}
	find := func(addr string) (*Node, error) {
		set, rest, _ := strings.Cut(addr, "-")
		if g := of[set].Load(); g != nil && g.nodes[strings.TrimSuffix(rest, rpcAddr(""))] != nil {
			return g.nodes[strings.TrimSuffix(rest, rpcAddr(""))], nil
		}
		return nil, errors.New("nobody listens")
	}
	addrs := func(set string) (out []string) {
		for i := range 3 {
			out = append(out, setNodeAddr(set, nodeID(i)))
		}
		return out
	}
	for _, set := range []string{"s1", "s2"} {
		of[set].Store(newRealGroup(b, 3, func(c *Config) {
			c.Set, c.RPCAddr = set, setNodeAddr(set, c.ID)
			for i := range c.Peers {
				c.Peers[i].RPCAddr = setNodeAddr(set, c.Peers[i].ID)
			}
			if set != "s1" {
				c.Directory = addrs("s1")
			}
			c.DialSets = func(addr string) (moves.Conn, error) {
				n, err := find(addr)
				if err != nil {
					return nil, err
				}
				return ownSet{n.moves}, nil
			}
			c.DialAdmin = func(addr string) (admin.Conn, error) {
				n, err := find(addr)
				if err != nil {
					return nil, err
				}
				return directAdmin{n.admin}, nil
			}
		}))
		of[set].Load().leader()
	}
	n := of["s1"].Load().leader()
	// Retry, because the new Set's followers may not have applied its bootstrap yet.
	for tries := 0; ; tries++ {
		rep, err := n.admin.SetCreate(b.Context(), &seqpb.SetCreateRequest{Name: "s2", Stores: addrs("s2")})
		if err == nil && rep.Refusal == nil {
			break
		}
		if tries == 50 {
			b.Fatal(rep.GetRefusal().GetMessage(), err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	w := &writer{t: b, n: n}
	w.session = w.propose(state.Register{Node: "w", Addr: "w:1"}).Session
	var as []state.Assignment
	for i := range 16 {
		as = append(as, state.Assignment{Section: terms.Section(i), To: w.session.ID})
	}
	w.propose(state.Assign{Assignments: as})
	for at := uint64(0); at < keys; at += 2000 {
		w.seq++
		batch := state.Batch{Session: w.session.ID, Incarnation: 1, Seq: terms.BatchSeq(w.seq)}
		for k := at; k < at+2000; k++ {
			key := terms.Key{Space: 1, Hi: k}
			batch.Ops = append(batch.Ops,
				state.Op{Kind: state.OpReserve, Key: key, Epoch: 1, Step: 10000},
				state.Op{Kind: state.OpReleaseKey, Key: key, Epoch: 1, Cur: terms.Seq(k%1000 + 1)})
		}
		if _, err := n.group.Propose(context.Background(), batch); err != nil {
			b.Fatal(err)
		}
	}
	w.propose(state.Expire{Session: w.session.ID, Incarnation: 1})
	time.Sleep(3 * time.Second) // let the stores finish processing the expired session and flush
	from, to := "s1", "s2"
	var last *seqpb.MoveStatus
	b.ResetTimer()
	for range b.N {
		rep, err := n.admin.SetMove(b.Context(), &seqpb.SetMoveRequest{From: from, To: to, Ranges: []*seqpb.Range{uids(0, keys-1)}})
		if err != nil || rep.Refusal != nil {
			b.Fatal(rep, err)
		}
		for {
			changed := n.changed.Wait()
			moves, err := n.moves.Statuses(0)
			if err != nil {
				b.Fatal(err)
			}
			if last = moves[len(moves)-1]; last.State == "done" {
				break
			}
			<-changed
		}
		if last.Keys != keys {
			b.Fatal(last)
		}
		from, to = to, from
	}
	b.ReportMetric(float64(b.N)*keys/b.Elapsed().Seconds(), "keys/s")
	b.ReportMetric(last.FrozenP99Ms, "frozen-p99-ms")
	b.ReportMetric(last.FrozenMaxMs, "frozen-max-ms")
}
