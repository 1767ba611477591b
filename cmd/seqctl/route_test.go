package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/numbers"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestRouteShowsTheCurrentNumberAndTheBound(t *testing.T) {
	c := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 2, Redis: "127.0.0.1:0", Spaces: terms.DefaultSpaceTexts()})
	server := c.Endpoints().RPC
	expectRoute := func(args string, current, maxSeq int64) {
		t.Helper()
		var out string
		defer func() { t.Log(out) }()
		testenv.Eventually(t, time.Minute, args, func() bool { // A prefetch follows its allocation.
			var r numbers.RouteJSON
			_, out, _ = ctl(server, strings.Fields(args+" -o json")...)
			return json.Unmarshal([]byte(out), &r) == nil && r.Owner.Owner != "" &&
				r.Current != nil && *r.Current == current && r.MaxSeq != nil && *r.MaxSeq == maxSeq
		})
	}
	expectRoute("route 42", 0, 0)
	expectRun(t, server, "", "alloc 42", 0)
	expectRoute("route 42", 1, 10_000)
	expectRun(t, server, "", "alloc 42 -n 6000", 0)
	expectRoute("route 42", 6001, 16_001)
	expectRun(t, server, "", "--space conv alloc room -n 3", 0)
	expectRoute("--space conv route room", 3, 3)

	expectRun(t, server, "", "space add chat:name --exact", 0, "Redis database 0")
}
