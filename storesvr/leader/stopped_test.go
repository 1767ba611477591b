package leader

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestOnlyNodesThatDidNotStopGracefullyAreLost(t *testing.T) {
	for name, c := range map[string]struct {
		// ownerAtElection owns the only section when the term begins.
		ownerAtElection terms.SessionID
		then            func(*state.Meta)
		want            string
	}{
		"the whole Set was stopped":       {0, func(*state.Meta) {}, "node left"},
		"and the node has joined again":   {0, func(m *state.Meta) { m.Sessions[2].Node = "n1" }, ""},
		"and the node resumed, then died": {0, func(m *state.Meta) { m.Sessions[1].Leaving = false }, "node lost"},
		"an idle node died":               {2, func(*state.Meta) {}, "node lost"},
		"it left without a farewell":      {2, func(m *state.Meta) { m.Sessions[1].Leaving = true }, "node left"},
		"it died while leaving":           {1, func(m *state.Meta) { m.Sessions[1].Leaving = true }, "node lost"},
	} {
		m := &state.Meta{
			Sections: []state.SectionState{{Owner: c.ownerAtElection}},
			Sessions: map[terms.SessionID]*state.SessionState{1: {ID: 1, Node: "n1", Incarnation: 1}, 2: {ID: 2, Node: "n2", Incarnation: 1}},
		}
		m.Version = state.MinVersion
		for _, mark := range stoppedSessions(m) {
			m.Sessions[mark.Session].Leaving = true
		}
		c.then(m)
		command, event := endOf(m, state.Expire{Session: 1, Incarnation: m.Sessions[1].Incarnation})
		got := ""
		if event != nil {
			got = event.Kind
		}
		if _, expires := command.(state.Expire); got != c.want || expires != (c.want == "node lost") {
			t.Errorf("%s: %T and the event %q, want %q", name, command, got, c.want)
		}
	}
}
