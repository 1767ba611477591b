package main

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestSpaceAddAndDropAskOnATerminal(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	server := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 1}).Endpoints().RPC
	for _, step := range []struct {
		args, answer, says string
		code               int
	}{
		{"space add trial:uid:99", "n", "its largest uid cannot be changed later", 1},
		{"space add trial:name", "y", "has space trial:name now", 0},
		{"space add trial:name", "n", "has space trial:name now", 0}, // Nothing changes, so nothing is asked.
		{"space add Trial:name", "n", "differs from the space trial only in case", 1},
		{"space add other:name --yes", "n", "has space other:name now", 0},
		{"space drop trial", "y", "nothing was done", 1},
		{"space drop trial", "trial", "Type trial to continue: ", 0},
		{"space drop other --yes", "n", "space other is dropped", 0},
	} {
		var out strings.Builder
		args := strings.Fields("--timeout 30s --server " + server + " " + step.args)
		code := runUntil(t.Context(), args, terminalWith(t, step.answer), &out, &out)
		if code != step.code || !strings.Contains(out.String(), step.says) {
			t.Errorf("%+v: exit %d: %s", step, code, &out)
		}
	}
}
