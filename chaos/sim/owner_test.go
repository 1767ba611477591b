package sim

import (
	"context"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// owner is a fake AllocSvr that a test controls. It opens a real session with the stores, so that
// the test can send them stale requests.
type owner struct {
	p       *play
	conn    network.StoreConn
	session terms.SessionID
	inc     terms.Incarnation
	epoch   terms.Epoch
	seq     terms.BatchSeq
	pass    []byte
	cancel  context.CancelFunc
}

func (p *play) playOwner(node string, resume *owner) *owner {
	p.t.Helper()
	hello := &seqpb.Hello{Protocol: 1, MaxVersion: state.MaxVersion, Cluster: clusterName, Node: node, Addr: rpcAddr(node), Version: "played"}
	if resume != nil {
		hello.ResumeSession, hello.ResumeIncarnation = uint64(resume.session), uint32(resume.inc)
		hello.Pass = resume.pass
	}
	proc := p.net.Start(node)
	for range 200 {
		time.Sleep(50 * time.Millisecond)
		leader := p.leader()
		if leader == "" {
			continue
		}
		if o := p.greet(network.StoreConn(p.net.Dial(proc, rpcAddr(leader))), hello); o != nil {
			return o
		}
	}
	p.must(false, "the played owner got no session")
	return nil
}

func (p *play) greet(conn network.StoreConn, hello *seqpb.Hello) *owner {
	ctx, cancel := context.WithCancel(context.Background())
	s, err := conn.Session(ctx)
	if err != nil || s.Send(&seqpb.SessionUp{Hello: hello}) != nil {
		cancel()
		return nil
	}
	o := &owner{p: p, conn: conn, cancel: cancel}
	owned := newSignal()
	var mu sync.Mutex
	failed := make(chan struct{})
	p.background(func() {
		defer close(failed)
		for {
			d, err := s.Recv()
			if err != nil || d.Refusal != nil && d.Refusal.Code != seqpb.RefusalCode_REFUSAL_NONE {
				return
			}
			mu.Lock()
			if w := d.Welcome; w != nil {
				o.session, o.inc, o.seq = terms.SessionID(w.Session), terms.Incarnation(w.Incarnation), terms.BatchSeq(w.BatchSeq)
				o.pass = w.Pass
			}
			if dir := d.Directive; dir != nil && len(dir.Epoch) > 0 {
				o.epoch = terms.Epoch(dir.Epoch[0])
				owned.set()
			}
			mu.Unlock()
		}
	})
	p.background(func() {
		for number := uint64(1); ctx.Err() == nil; number++ {
			if s.Send(&seqpb.SessionUp{Heartbeat: &seqpb.Heartbeat{Number: number}}) != nil {
				return
			}
			time.Sleep(p.opt.TTL / 5)
		}
	})
	select {
	case <-owned.c:
		mu.Lock()
		defer mu.Unlock()
		return o
	case <-failed:
	case <-time.After(5 * time.Second):
	}
	cancel()
	return nil
}

func (o *owner) execute(seq terms.BatchSeq, op state.Op) (state.OpResult, bool) {
	op.Epoch = o.epoch
	stream := o.conn.CommitStream()
	defer stream.Close()
	replies := make(chan *seqpb.ExecuteReply, 1)
	stream.StartExecute(&seqpb.ExecuteRequest{ClusterId: clusterID, Pass: o.pass, Batch: codec.EncodeCommand(nil, state.Batch{
		Session: o.session, Incarnation: o.inc, Seq: seq, Ops: []state.Op{op},
	})}, func(rep *seqpb.ExecuteReply, _ error) { replies <- rep })
	var rep *seqpb.ExecuteReply
	select {
	case rep = <-replies:
	case <-time.After(2 * time.Second):
	}
	if rep == nil {
		return state.OpResult{}, false
	}
	out, err := codec.DecodeReply(rep.Outcome)
	if err != nil || out.Refusal != state.OK || len(out.Results) != 1 || out.Results[0].Refusal != state.OK {
		return state.OpResult{}, false
	}
	return out.Results[0], true
}

func (o *owner) reserve(uid uint64, cur terms.Seq) {
	o.p.t.Helper()
	o.seq++
	res, ok := o.execute(o.seq, state.Op{Kind: state.OpReserve, Key: o.key(uid), Cur: cur, Step: 1000})
	o.p.must(ok && res.Bound > cur, "extend: %+v", res)
}

func (o *owner) key(uid uint64) terms.Key {
	k, err := terms.DefaultSpaces()[0].UID(uid)
	o.p.must(err == nil, "%v", err)
	return k
}

// issue records that the owner issued numbers to a client.
func (o *owner) issue(uid uint64, first int64, n uint32) {
	id := o.p.log.Call(history.Op{Kind: history.Alloc, Key: uidKey(uid), N: n})
	o.p.log.Return(id, history.Op{Outcome: history.OK, First: first, Count: n})
}

// die simulates a machine loss: peers get no connection reset.
func (o *owner) die() {
	o.cancel()
	o.p.net.Kill(o.conn.From, true)
}
