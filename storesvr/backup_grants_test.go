package storesvr

import (
	"bytes"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// The section has no owner at the end, so the leader keeps the grant, and the record does not show it.
func TestOfflineCopyCoversTheNumbersOfATakeover(t *testing.T) {
	g := newRealGroup(t, 1, nil)
	l := g.leader()
	propose := func(c state.Command) state.Reply {
		rep, err := l.group.Propose(t.Context(), c)
		testenv.Must(t, err)
		return rep
	}
	propose(state.SetVersion{Version: state.MaxVersion})
	for _, op := range []state.Op{
		{Kind: state.OpReserve, Epoch: 1, Key: uid(7), Step: 1000},
		{Kind: state.OpTakeOver, Epoch: 2, Key: uid(0), Step: 100},
	} {
		id := propose(state.Register{Node: "a", Addr: "a:1"}).Session.ID
		// The second section is never assigned again, which keeps the leader from settling meanwhile.
		propose(state.Assign{Assignments: []state.Assignment{{To: id}, {Section: 1, To: 1}}})
		propose(state.Batch{Session: id, Incarnation: 1, Seq: 1, Ops: []state.Op{op}})
		propose(state.Expire{Session: id, Incarnation: 1})
	}
	if len(metaOf(t, l).Sections[0].Grants) != 1 {
		t.Fatal("the grant is missing")
	}
	g.stop(l.cfg.ID)
	var file bytes.Buffer
	testenv.Must(t, backup.WriteFromDir(&file, g.dirs[l.cfg.ID], t.TempDir()))
	var most terms.Seq
	sum, err := backup.Read(&file, func(c backup.Counter) error { most = c.Most; return nil })
	if err != nil || most != 1100 || sum.Meta.Sections[0].Grants != nil {
		t.Errorf("the copy covers numbers up to %d, want 1100 and no grants; %v", most, err)
	}
}
