package main

import (
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// setsIn returns the names that the pattern's group matches, in their order.
func setsIn(text, pattern string) string {
	var names []string
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		names = append(names, match[1])
	}
	return strings.Join(names, " ")
}

func TestManySetsAreSummarizedForPeopleButNotInJSON(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := cluster.StartFor(t, cluster.Options{Sets: 10, Stores: 1, Allocs: 1})
	servers := strings.Join(c.Addrs(), ",")
	expectOutput(t, servers, "set balance --space conv --yes", 0, "migration 1 of 9", "MIGRATIONS", "s2, s3, s4, and 6 more")
	for _, command := range []string{"status", "set list"} {
		_, out, errs := ctl(servers, strings.Fields(command)...)
		if setsIn(out, `(?m)^(s\d+) .*10% of conv$`) != "s1 s2 s3 s4 s5 s6 s7 s8 s9 s10" {
			t.Errorf("%s: want one line for each Set, in order:\n%s%s", command, out, errs)
		}
	}
	if _, out, _ := ctl(servers, "status", "-o", "json"); setsIn(out, `"name":"(s\d+)"`) != "s1 s10 s2 s3 s4 s5 s6 s7 s8 s9" {
		t.Errorf("JSON has changed its order: %s", out)
	}
	if _, out, _ := ctl(servers, "status", "--set", "s7"); setsIn(out, `(?m)^set (s\d+) `) != "s7" || !strings.Contains(out, "APPLIED") {
		t.Errorf("want only s7, in full:\n%s", out)
	}
	expectOutput(t, servers, "status --set s11", 2, `there is no set "s11"`)
	expectOutput(t, servers, "audit", 0, "10% of conv")
	expectOutput(t, servers, "version", 0, "s1, s2, s3, and 7 more")

	for i := 3; i < 10; i++ {
		c.Store(i).Kill()
	}
	testenv.Eventually(t, time.Minute, "one problem stands for seven, above the Sets", func() bool {
		_, out, _ := ctl(servers, "status")
		problems, table, _ := strings.Cut(out, "10 Sets;")
		return strings.Contains(problems, "and 6 more like this") && setsIn(table, `(?m)^(s\d+) +unreachable`) == "s4 s5 s6 s7 s8 s9 s10"
	})
	expectOutput(t, servers, "status --check --set s1", 1, "not healthy")
}

func TestCountOfKeysOutlastsASetThatMissesARound(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	counted := func(set string, keys uint64) *seqpb.StatusReply {
		reply := healthy()
		reply.MapVersion, reply.Sets[0].Name = 5, set
		reply.Sets[0].SpaceKeys = []*seqpb.SpaceKeys{{Space: terms.DefaultSpace, Keys: keys}}
		return reply
	}
	second := scripted(t, replies{"Status": {errors.New("too slow"), counted("s2", 4)}})
	list := &seqpb.SetListReply{MapVersion: 5, Sets: []*seqpb.SetSummary{
		{Name: "s1", Directory: true}, {Name: "s2", Stores: []string{second.addr}},
	}}
	first := scripted(t, replies{"Status": {counted("s1", 3)}, "SetList": {list}, "SetMoves": {&seqpb.SetMovesReply{}}})
	a := app.New(io.Discard, io.Discard)
	a.Servers, a.Timeout = []string{first.addr}, time.Minute
	counts, err := operations.CountKeys(t.Context(), a, terms.DefaultSpaces()[:1])
	if err != nil || counts[terms.DefaultSpace] != 7 {
		t.Errorf("counted %v: %v", counts, err)
	}
}
