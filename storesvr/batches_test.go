package storesvr

import (
	"math"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func TestExecuteRejectsInvalidBatches(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		n := g.leader()
		id := metaOf(t, n).Genesis.ClusterID
		many := state.Batch{Session: 1, Incarnation: 1, Seq: 1, Ops: make([]state.Op, 4097)}
		for i := range many.Ops {
			many.Ops[i] = state.Op{Kind: state.OpReserve, Key: uid(1), Epoch: 1, Step: 1}
		}
		for name, q := range map[string]*seqpb.ExecuteRequest{
			"cluster":     {ClusterId: "x", Batch: codec.EncodeCommand(nil, state.Batch{Session: 1, Incarnation: 1, Seq: 1})},
			"garbage":     {ClusterId: id, Batch: []byte("garbage")},
			"empty":       {ClusterId: id},
			"not a batch": {ClusterId: id, Batch: codec.EncodeCommand(nil, state.Expire{Session: 1, Incarnation: 1})},
			"too many":    {ClusterId: id, Batch: codec.EncodeCommand(nil, many)},
			"too long":    {ClusterId: id, Batch: make([]byte, raftnode.EntryMax+1)},
		} {
			rep, err := executeAt(t.Context(), n.leader, q)
			if err != nil || rep.Refusal == nil || rep.Outcome != nil {
				t.Errorf("%s: %v %v", name, rep, err)
			}
		}
	})
}

func TestTimedOutBatchReportsUnknownOutcome(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		n := g.leader()
		g.setCut(n.cfg.ID, true)
		_, err := executeBatch(n, a.welcome.ClusterId, state.Batch{Session: 1, Incarnation: 1, Seq: 100,
			Ops: []state.Op{{Kind: state.OpReserve, Key: uid(1), Epoch: 1, Step: 10}}})
		if status.CodeOf(err) != seqpb.Code_CODE_UNKNOWN_RESULT || err == nil {
			t.Fatalf("%v", err)
		}
		g.setCut(n.cfg.ID, false)
	})
}

func TestSmallestStoreLimitsTheRequestIDsEvenWhileItIsDown(t *testing.T) {
	sizes := map[string]int{"n1": 9000, "n2": 8000, "n3": 2000}
	simulate(t, 3, func(c *Config) { c.RequestIDs = sizes[c.ID] }, func(t *testing.T, g *group) {
		a := g.owner("a1")
		batch := terms.BatchSeq(100)
		expect := func(when string) {
			t.Helper()
			batch++
			n := g.leader()
			_, err := executeBatch(n, a.welcome.ClusterId, state.Batch{Session: 1, Incarnation: 1, Seq: batch,
				Ops: []state.Op{{Kind: state.OpAlloc, Key: uid(1), Step: 1}}})
			if got := metaOf(t, n).Requests.Capacity; err != nil || got != 2000 {
				t.Errorf("%s: the capacity is %d, %v", when, got, err)
			}
		}
		g.settlesAtVersion(state.MaxVersion, "at the start")
		expect("with all stores")
		for _, id := range []string{"n1", "n2", "n3"} {
			g.kill(id)
		}
		g.start("n1")
		g.start("n2")
		expect("without the smallest")
		g.start("n3")
	})
}

func TestLeaderRejectsRequestsWithWrongSessionCredential(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		a.reserve(uid(1), 100)
		n, other := g.leader(), g.leader().passOf(2, "a2")
		last := metaOf(t, n).Sessions[1].LastBatch

		// The store must reject these forged batches. Accepting them could cause duplicate numbers,
		// or make the session's real batches look outdated.
		for _, pass := range [][]byte{nil, other} {
			for _, b := range []state.Batch{
				{Session: 1, Incarnation: 1, Seq: last + 1, Ops: []state.Op{{Kind: state.OpReleaseKey, Key: uid(1), Epoch: 1}}},
				{Session: 1, Incarnation: 1, Seq: math.MaxUint64},
				{Session: 99, Incarnation: 1, Seq: 1, Acked: 1},
			} {
				rep, err := executeAt(t.Context(), n.leader, &seqpb.ExecuteRequest{ClusterId: a.welcome.ClusterId, Pass: pass, Batch: codec.EncodeCommand(nil, b)})
				if err != nil || rep.Refusal == nil {
					t.Errorf("a batch of session %d with pass %x: %+v %v", b.Session, pass, rep, err)
				}
			}
		}
		// These forged Hello messages must be rejected, because each would take over the session or
		// make the Set stop serving.
		for _, session := range []uint64{1, 2, 99} {
			h := hello("a1")
			h.ClusterId, h.Founding, h.Pass = a.welcome.ClusterId, a.welcome.Founding, other
			h.ResumeSession, h.ResumeIncarnation, h.BatchAcked, h.BatchSent = session, 9, 1000, 1000
			p := g.attach(h)
			if p.welcome != nil || p.refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NODE_IN_USE {
				t.Errorf("a hello that resumes session %d: welcome %+v, refusal %+v", session, p.welcome, p.refusal)
			}
			p.crash()
		}
		m := metaOf(t, n)
		if m.Closed != "" || m.Sessions[1].Incarnation != 1 || m.Sessions[1].LastBatch != last {
			t.Errorf("closed %q, the session is %+v", m.Closed, m.Sessions[1])
		}
		if r := a.reserve(uid(1), 100); r.Refusal != state.OK {
			t.Errorf("the owner's next reservation: %+v", r)
		}
	})
}

func TestSessionKeepsWorkingAfterHugeBatchNumberIsRejected(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		for _, seq := range []terms.BatchSeq{math.MaxUint64, 1 << 40} {
			if _, err := executeBatch(g.leader(), a.welcome.ClusterId, state.Batch{Session: 1, Incarnation: 1, Seq: seq}); err == nil || !strings.Contains(err.Error(), "too far ahead") {
				t.Errorf("batch %d: %v", seq, err)
			}
		}
		if r := a.reserve(uid(1), 100); r.Refusal != state.OK {
			t.Errorf("the next reservation: %+v", r)
		}
	})
}
