package storesvr

import (
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func TestLeaderRefusesACommandThatWouldStopTheReplicas(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		g.allJoin()
		time.Sleep(10 * time.Second)
		l := g.leader()
		for cause, c := range map[string]state.Command{
			"9223372036854775808 is above the largest number":  state.SetMaxJump{Space: "conv", Limit: terms.MaxSeq + 1},
			"18446744073709551615 is above the largest number": state.Reopen{Margin: math.MaxUint64},
			"count":       state.Batch{Ops: []state.Op{{Kind: state.OpAlloc, Step: math.MaxUint64}}},
			"are allowed": state.DropUser{Name: strings.Repeat("x", raftnode.EntryMax)},
		} {
			last := l.group.Raft().LastIndex()
			_, err := l.group.Propose(t.Context(), c)
			if l.leader.RefusalOf(err).GetCode() != seqpb.RefusalCode_REFUSAL_INVALID || !strings.Contains(err.Error(), cause) {
				t.Errorf("%T: %v", c, err)
			}
			if l.group.Raft().LastIndex() != last {
				t.Errorf("%T is in the log", c)
			}
		}
	})
}

func TestLeaderTriesACommandBeforeItProposesIt(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		l := g.leader()
		time.Sleep(10 * time.Second)
		synctest.Wait() // Nothing reads the state while the test changes it.
		// Only applying the command shows that it overflows.
		testenv.Must(t, l.group.Read(func(st *state.State) { st.NextSession = math.MaxUint64 }))
		last := l.group.Raft().LastIndex()
		_, err := l.group.Propose(t.Context(), state.Register{Node: "a1", Addr: "a1:7100"})
		if l.leader.RefusalOf(err).GetCode() != seqpb.RefusalCode_REFUSAL_INVALID || l.group.Raft().LastIndex() != last {
			t.Errorf("the log grew from %d to %d entries: %v", last, l.group.Raft().LastIndex(), err)
		}
	})
}

func TestReplicasRejectAnOversizedNumberThatAnEarlierReleaseCommitted(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		g.allJoin()
		l := g.leader()
		_, err := l.leader.Decree(t.Context(), state.Close{Reason: "a test"})
		testenv.Must(t, err)
		for _, c := range []state.Command{state.SetMaxJump{Space: "conv", Limit: terms.MaxSeq + 1}, state.Reopen{Margin: math.MaxUint64}} {
			data := codec.EncodeCommand(nil, c)
			applied := l.group.Raft().Apply(data, 0)
			testenv.Must(t, applied.Error())
			if rep, ok := applied.Response().(state.Reply); !ok || rep.Refusal == state.OK {
				t.Fatalf("%T: %+v", c, applied.Response())
			}
			for _, damaged := range [][]byte{data[:len(data)-1], append(data[:len(data):len(data)], 0)} {
				if _, err := codec.DecodeEntry(damaged); err == nil {
					t.Errorf("the damaged entry %x is accepted", damaged)
				}
			}
		}
		if _, err := codec.DecodeEntry(codec.EncodeCommand(nil, state.Import{Untouched: math.MaxUint64})); err == nil {
			t.Error("an oversized number is accepted in a command that would store it")
		}
		for _, id := range g.others("") {
			g.kill(id)
			g.start(id)
		}
		if m := metaOf(t, g.leader()); m.Closed == "" || m.Margins != 0 || m.Spaces()[1].MaxJump != 0 {
			t.Errorf("closed: %q, raised by %d, with the spaces %+v", m.Closed, m.Margins, m.Spaces())
		}
	})
}
