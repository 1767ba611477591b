package storesvr

import (
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
)

// Lease renewals and linearizable reads rely on the leadership check, so it must count only voters.
func TestNonvoterDoesNotConfirmLeadership(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		lead := g.leader()
		voters := g.others(lead.cfg.ID)
		g.disks["n4"] = durable.MemoryStorage()
		g.tune = func(c *Config) { c.Bootstrap = false }
		g.start("n4")
		if err := lead.group.AddMember(t.Context(), raftnode.Member{ID: "n4", RaftAddr: raftAddr("n4")}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if err := lead.group.Verify(t.Context()); err != nil {
			t.Fatalf("with all members: %v", err)
		}
		for _, id := range voters {
			g.setCut(id, true)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if lead.group.Verify(ctx) == nil {
			t.Fatal("a leader that reaches only a non-voter was confirmed")
		}
	})
}
