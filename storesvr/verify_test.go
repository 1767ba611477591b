package storesvr

import (
	"context"
	"testing"
	"time"
)

// Raft's own check keeps waiting for a member that is removed while the check is open.
func TestLeadershipCheckOutlivesRemovalOfTheMemberThatItWaitsFor(t *testing.T) {
	simulate(t, 2, nil, func(t *testing.T, g *group) {
		lead, leaving := g.leader(), g.follower().cfg.ID
		time.Sleep(time.Second)
		g.setCut(leaving, true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		open := make(chan error, 1)
		go func() { open <- lead.group.Verify(ctx) }()
		time.Sleep(10 * time.Millisecond)
		if err := lead.group.RemoveMember(ctx, leaving); err != nil {
			t.Fatal(err)
		}
		if err := <-open; err != nil {
			t.Errorf("the check that was open: %v", err)
		}
		if err := lead.group.Verify(ctx); err != nil {
			t.Errorf("a later check: %v", err)
		}
	})
}
