package storesvr

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestDeclaredExactSpacesAreCreatedOnceAndNeverSwitched(t *testing.T) {
	for _, setting := range []string{"uid:uid,chat:name:exact,conv:name", "chat:name:exact,uid:uid"} {
		declared, err := terms.ParseSpaces(strings.Split(setting, ","))
		if err != nil {
			t.Fatal(err)
		}
		simulate(t, 3, func(c *Config) { c.Spaces = declared }, func(t *testing.T, g *group) {
			if m := metaOf(t, g.leader()); !slices.Equal(m.Spaces(), declared) {
				t.Fatalf("%s: bootstrapped with %+v", setting, m.Spaces())
			}
			g.allJoin()
			if _, err := g.leader().leader.Decree(t.Context(), state.SetExact{Space: "chat", NowMS: 1}); err != nil {
				t.Fatal(err)
			}
			all := g.others("")
			for _, id := range all {
				g.kill(id)
			}
			for _, id := range all {
				g.start(id)
			}
			rep, err := g.leader().admin.Status(t.Context(), &seqpb.StatusRequest{})
			if err != nil {
				t.Fatal(err)
			}
			set := rep.Sets[0]
			reported := slices.ContainsFunc(set.Stores, func(n *seqpb.StoreStatus) bool {
				return strings.HasPrefix(n.Report.GetSpaceUnmet(), "chat is declared exact, but is ordinary")
			})
			if len(set.ExactSpaces) > 0 || !reported {
				t.Errorf("%s: after a switch and a restart: %+v", setting, set)
			}
		})
	}
}

func TestSwitchRecallsOnePieceOfKeysAtATime(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		for batch := range uint64(6) {
			var ops []state.Op
			for i := range uint64(1000) {
				k := uid(batch*1000 + i)
				ops = append(ops, state.Op{Kind: state.OpReserve, Key: k, Epoch: a.epoch(k.Section(16)), Step: 100})
			}
			if _, err := a.execute(ops...); err != nil {
				t.Fatal(err)
			}
		}
		g.mustPropose(state.SetExact{Space: "uid", Exact: true, NowMS: time.Now().UnixMilli()})
		time.Sleep(900 * time.Millisecond)
		a.mu.Lock()
		defer a.mu.Unlock()
		if asked := len(a.heldKeys); asked == 0 || asked > admission.PieceKeys {
			t.Errorf("an owner that has released nothing was asked for %d keys", asked)
		}
	})
}
