package storesvr

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func (g *group) wipe(ids ...string) {
	for _, id := range ids {
		g.disks[id] = durable.MemoryStorage()
	}
}

func (g *group) others(id string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(g.nodes)), func(o string) bool { return o == id })
}

func (g *group) requireNoLeader(t *testing.T) {
	t.Helper()
	for range 200 {
		time.Sleep(100 * time.Millisecond)
		for id, n := range g.nodes {
			if ok, term := n.Leading(); ok {
				t.Fatalf("%s leads in term %d", id, term)
			}
		}
	}
}

// Two of three stores lose their disks while the third keeps all its data. All three are configured
// to bootstrap the Set.
func TestSetIsNotRecreatedWhenMajorityOfStoresLoseTheirDisks(t *testing.T) {
	for _, c := range []struct {
		name string
		down bool // the intact store is down when the wiped stores start
	}{{"beside the whole one", false}, {"alone", true}} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, 3, nil, func(t *testing.T, g *group) {
				first := g.leader()
				newWriter(t, first).reserve(0, 10, 100)
				time.Sleep(2 * time.Second)
				was := metaOf(t, first).Genesis
				if was.BootstrapID == "" {
					t.Fatal("the Set has no bootstrap ID")
				}
				whole := first.cfg.ID
				wiped := g.others(whole)
				for _, id := range wiped {
					g.kill(id)
				}
				g.wipe(wiped...)
				if c.down {
					g.kill(whole)
				}
				for _, id := range wiped {
					g.start(id)
				}
				time.Sleep(time.Second) // wait for the old leader to step down
				g.requireNoLeader(t)
				why := g.nodes[wiped[0]].Ready().Error()
				if !strings.Contains(why, whole) || !c.down && !strings.Contains(why, was.BootstrapID) {
					t.Errorf("it does not say who it waits for: %s", why)
				}
				if c.down {
					g.start(whole)
					g.requireNoLeader(t)
				}
				if now := g.disks[whole].Identity.Identity(); now.BootstrapID != was.BootstrapID {
					t.Errorf("the store that was whole is of %+v now", now)
				}
				if err := g.nodes[whole].group.Err(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestFirstStoreRejoinsExpandedGroupAfterLosingItsDisk(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		lead := g.leader()
		newWriter(t, lead).reserve(0, 10, 100)
		for _, id := range []string{"n2", "n3"} {
			g.wipe(id)
			g.tune = func(c *Config) { c.Bootstrap, c.Peers = false, nil }
			g.start(id)
			for _, voter := range []bool{false, true} {
				if err := lead.group.AddMember(t.Context(), raftnode.Member{ID: id, RaftAddr: raftAddr(id), Voter: voter}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * time.Second)
			}
		}
		time.Sleep(5 * time.Second)
		g.tune = nil
		g.kill("n1")
		g.wipe("n1")
		g.start("n1")
		next := g.leader()
		if next.cfg.ID == "n1" {
			t.Fatal("the only initial member, wiped, has bootstrapped the Set anew")
		}
		sameState(t, next, g.nodes["n1"], 10)
	})
}

func TestBootstrapWaitsForAllInitialPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := emptyGroup(t, 3, nil)
		defer time.Sleep(30 * time.Second)
		defer g.stop()
		g.start("n1")
		g.start("n2")
		g.requireNoLeader(t)
		if why := g.nodes["n1"].Ready().Error(); !strings.Contains(why, "n3") {
			t.Errorf("it does not say who is missing: %s", why)
		}
		g.start("n3")
		g.leader()
		testenv.Eventually(t, 10*time.Second, "all are ready", func() bool {
			for _, n := range g.nodes {
				if n.Ready() != nil {
					return false
				}
			}
			return true
		})
	})
}

// This test kills and restarts one store at many different moments of the bootstrap.
func TestBootstrapSurvivesStoreCrash(t *testing.T) {
	testenv.Slow(t)
	for after := 5 * time.Millisecond; after < 3*time.Second; after += after / 4 {
		simulate(t, 3, nil, func(t *testing.T, g *group) {
			time.Sleep(after)
			victim := "n1"
			for id, n := range g.nodes {
				if n.group.Status().Leads {
					victim = id
				}
			}
			g.kill(victim)
			time.Sleep(after % (700 * time.Millisecond))
			g.start(victim)
			lead := g.leader()
			sameState(t, lead, g.nodes[victim], 0)
		})
	}
}

// copyOf returns a point-in-time copy of a store's log, vote and identity. The state is rebuilt by
// replaying the log.
func copyOf(t *testing.T, s durable.Storage) durable.Storage {
	t.Helper()
	c := durable.MemoryStorage()
	last, err := s.Log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	for i := uint64(1); i <= last; i++ {
		var l raft.Log
		if err := s.Log.GetLog(i, &l); err != nil {
			t.Fatal(err)
		}
		if err := c.Log.StoreLog(&l); err != nil {
			t.Fatal(err)
		}
	}
	for _, k := range []string{"CurrentTerm", "LastVoteTerm"} {
		if v, err := s.Stable.GetUint64([]byte(k)); err == nil {
			c.Stable.SetUint64([]byte(k), v)
		}
	}
	if v, err := s.Stable.Get([]byte("LastVoteCand")); err == nil {
		c.Stable.Set([]byte("LastVoteCand"), v)
	}
	if err := c.Identity.SaveIdentity(func(id *disk.Identity) { *id = s.Identity.Identity() }); err != nil {
		t.Fatal(err)
	}
	return c
}

// One store restarts from a stale or empty directory, and its only reachable peer is a store that
// missed the latest commits. The two form a majority but lack committed entries, so they must not
// elect a leader.
func TestStoreRestartedFromOldDataCannotHelpElectLeader(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		name    string
		running bool
		wiped   bool
	}{{"of a stopped store", false, false}, {"of a running store", true, false}, {"wiped", true, true}} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, 3, nil, func(t *testing.T, g *group) {
				first := g.leader()
				time.Sleep(2 * time.Second)
				others := g.others(first.cfg.ID)
				old, stale := others[0], others[1]
				var copied durable.Storage
				if c.running {
					copied = copyOf(t, g.disks[old])
					time.Sleep(3 * time.Minute)
				} else {
					g.kill(old)
					copied = copyOf(t, g.disks[old])
					g.start(old)
					time.Sleep(2 * time.Second)
				}
				g.kill(stale)
				newWriter(t, first).reserve(0, 10, 100) // one follower is down and misses these entries
				g.kill(old)
				g.kill(first.cfg.ID)
				if g.disks[old] = copied; c.wiped {
					g.wipe(old)
				}
				g.start(old)
				g.start(stale)
				g.requireNoLeader(t)
				g.start(first.cfg.ID)
				lead := g.leader()
				var r state.Record
				_ = lead.group.Read(func(st *state.State) { r, _ = st.Keys.Get(uid(5)) })
				if r.Bound != 100 {
					t.Fatalf("the new leader lacks what was committed: %+v", r)
				}
				sameState(t, lead, g.nodes[old], 10)
				testenv.Eventually(t, 10*time.Second, "the old copy is up to date and votes", func() bool { return g.disks[old].Identity.Identity().Joined })
			})
		})
	}
}

// Two of three stores start with empty or stale volumes. The Set must serve again after the correct
// volumes are reattached.
func TestSetRecoversWhenOriginalDisksAreReattached(t *testing.T) {
	for _, old := range []bool{false, true} {
		simulate(t, 3, nil, func(t *testing.T, g *group) {
			first := g.leader()
			time.Sleep(2 * time.Second)
			gone := g.others(first.cfg.ID)
			put := map[string]durable.Storage{}
			for _, id := range gone {
				g.kill(id)
				put[id] = durable.MemoryStorage()
				if old {
					put[id] = copyOf(t, g.disks[id])
				}
				g.start(id)
				time.Sleep(2 * time.Second)
			}
			newWriter(t, g.leader()).reserve(0, 10, 100)
			for _, id := range gone {
				g.kill(id)
				put[id], g.disks[id] = g.disks[id], put[id]
			}
			for _, id := range gone {
				g.start(id)
			}
			time.Sleep(10 * time.Second)
			g.requireNoLeader(t)
			for _, id := range gone {
				g.kill(id)
				g.disks[id] = put[id]
				g.start(id)
			}
			lead := g.leader()
			for _, id := range gone {
				sameState(t, lead, g.nodes[id], 10)
			}
		})
	}
}

// A wiped store accepts entries from the leader. Then its previous disk, which lacks those entries,
// is reattached.
func TestStoreCannotVoteAfterRevertingToItsPreviousDisk(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		first := g.leader()
		time.Sleep(2 * time.Second)
		wiped, stale := g.others(first.cfg.ID)[0], g.others(first.cfg.ID)[1]
		g.kill(wiped)
		last := g.disks[wiped]
		g.wipe(wiped)
		g.start(wiped)
		testenv.Eventually(t, 10*time.Second, "it follows the leader", func() bool { return g.disks[wiped].Identity.Identity().Followed })
		g.kill(stale)
		newWriter(t, first).reserve(0, 10, 100)
		g.kill(first.cfg.ID)
		g.kill(wiped)
		g.disks[wiped] = last
		g.start(wiped)
		g.start(stale)
		g.requireNoLeader(t)
		g.start(first.cfg.ID)
		sameState(t, g.leader(), g.nodes[wiped], 10)
	})
}
