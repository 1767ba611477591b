package main

import (
	"testing"

	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestMoveLeaderMakesEachStoreLeadAndSkipsNoNumber(t *testing.T) {
	c := startExact(t, cluster.Options{Stores: 3})
	server := c.Endpoints().RPC
	for _, store := range []string{"n1", "n2", "n2", "n3"} {
		expectRun(t, server, "", "nodes move-leader --timeout 1m -o json "+store, 0, `{"set":"s1","leader":"`+store+`"}`)
		c.ctl("--space conv alloc room")
	}
	expectCurrent(t, server, "room", 4)
	expectRun(t, server, "", "nodes move-leader s9", 1, `there is no store "s9"`)
}
