package storesvr

import (
	"maps"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestNewSetWaitsForRestoreIfAnyStoreIsConfiguredToWait(t *testing.T) {
	// Only n3 is configured to start out of service. Repeat until another store wins the election.
	for otherLed := false; !otherLed && !t.Failed(); {
		simulate(t, 3, func(c *Config) { c.MayHaveLostData = c.ID == "n3" }, func(t *testing.T, g *group) {
			n := g.leader()
			otherLed = n.cfg.ID != "n3"
			if closed := metaOf(t, n).Closed; closed != status.FoundClosed {
				t.Errorf("bootstrapped by %s: closed is %q", n.cfg.ID, closed)
			}
		})
	}
}

func TestNextLeaderRegistersStoresThatTheBootstrapLeftOut(t *testing.T) {
	simulate(t, 5, nil, func(t *testing.T, g *group) {
		first := g.leader()
		g.allJoin()
		want := metaOf(t, first).Stores
		others := g.others(first.cfg.ID)
		removed := others[0]
		delete(want, removed)
		if err := first.group.RemoveMember(t.Context(), removed); err != nil {
			t.Fatal(err)
		}
		g.kill(removed)
		// Only the first leader stays registered, as if it had lost its leadership right after that entry.
		for _, id := range others {
			if rep, err := first.group.Propose(t.Context(), state.DropStore{ID: id}); err != nil || rep.Refusal != state.OK {
				t.Fatal(rep, err)
			}
		}
		g.kill(first.cfg.ID)

		next := g.leader()
		time.Sleep(5 * time.Second)
		if got := metaOf(t, next).Stores; !maps.Equal(got, want) {
			t.Errorf("registered stores: %v, want %v", got, want)
		}
	})
}

func TestStatusDistinguishesWipedStoresFromUnreachableStores(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		survivor := g.leader()
		g.allJoin()
		others := g.others(survivor.cfg.ID)
		empty, down := others[0], others[1]
		g.kill(empty)
		g.kill(down)
		g.wipe(empty)
		time.Sleep(5 * time.Second)
		g.start(empty)
		time.Sleep(5 * time.Second)

		rep, err := survivor.admin.Status(t.Context(), &seqpb.StatusRequest{})
		if err != nil || len(rep.Sets[0].Stores) != 3 {
			t.Fatal(rep, err)
		}
		for _, s := range rep.Sets[0].Stores {
			if s.Unreachable != (s.Id == down) || (s.Role == "joining") != (s.Id == empty) {
				t.Errorf("%s (empty: %s, down: %s) has role %s, unreachable %v", s.Id, empty, down, s.Role, s.Unreachable)
			}
		}
	})
}
