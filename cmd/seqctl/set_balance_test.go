package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestBalanceDoesNotRefillASetThatAnotherMigrationEmpties(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const names = "conv:0-18446744073709551616"
	// list returns a reply in which s2 owns the given ranges. Only s2's ranges matter to the check.
	list := func(moves []uint64, ranges ...string) *seqpb.SetListReply {
		return &seqpb.SetListReply{Sets: []*seqpb.SetSummary{
			{Name: "s1", Ranges: []string{"uid:1000-4294967296"}, Moves: moves},
			{Name: "s2", Ranges: ranges, Moves: moves},
		}}
	}
	running := []uint64{3}
	routes := clienttest.Listen(t, 1).Addrs()[0] // The script serves only the admin API.
	for name, c := range map[string]struct {
		before, after *seqpb.SetListReply
		says          string
	}{
		"the Set is emptied":      {list(running, "uid:0-1000", names), list(nil), "emptied Set s2"},
		"its last chunk has left": {list(running), list(nil), "emptied Set s2"},
		"a space is emptied":      {list(running, "uid:0-1000", names), list(nil, names), "all of space uid out of Set s2"},
	} {
		drain := moveAt("done", 100)
		drain.From, drain.To = "s2", "s1"
		s := scripted(t, replies{
			"SetList": {c.before, c.after}, "SetMoves": {&seqpb.SetMovesReply{Moves: []*seqpb.MoveStatus{drain}}},
			"SetMove": {&seqpb.SetMoveReply{}}, // A command that goes on to plan then fails, instead of waiting.
		})
		code, _, errs := ctl(s.addr+","+routes, "set", "balance", "--yes")
		planned := slices.ContainsFunc(s.asked(), func(q any) bool { _, ok := q.(*seqpb.SetMoveRequest); return ok })
		if code != 1 || !strings.Contains(errs, c.says) || planned {
			t.Errorf("%s: exit %d, planned is %v: %s", name, code, planned, errs)
		}
	}
}

// lineHook calls a function when a text is written, and keeps all output.
type lineHook struct {
	strings.Builder
	text string
	then func()
}

func (h *lineHook) Write(b []byte) (int, error) {
	if strings.Contains(string(b), h.text) {
		h.then()
	}
	return h.Builder.Write(b)
}

func TestBalanceDoesNotRefillASetThatIsEmptiedWhileItPlans(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	server := threeSets(t).Addrs()[0]
	expectOutput(t, server, "set move --from s1 --to s3 --range 0-10 --yes", 0)
	stderr := &lineHook{text: "counting the keys of space conv", then: func() {
		expectOutput(t, server, "set move --from s3 --to s1 --all --yes", 0)
	}}
	code := runUntil(t.Context(), []string{"--server", server, "set", "balance", "--yes"}, nil, io.Discard, stderr)
	if code != 1 || !strings.Contains(stderr.String(), "emptied Set s3") {
		t.Errorf("exit %d: %s", code, stderr)
	}
	expectOutput(t, server, "set retire s3 --yes", 0)
}
