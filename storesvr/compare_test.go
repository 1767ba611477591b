package storesvr

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func corruptKey(t *testing.T, st durable.Storage, key uint64) {
	t.Helper()
	r, ok := st.Keys.Get(uid(key))
	if !ok {
		t.Fatalf("key %d is not there", key)
	}
	r.Bound--
	st.Keys.Put(uid(key), r)
}

func TestReplicaComparisonFindsNoDivergenceDuringWrites(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		for i := range uint64(600) {
			a.reserve(uid(i%50), 100)
			time.Sleep(100 * time.Millisecond)
		}
		for id, n := range g.nodes {
			if n.group.Err() != nil || n.group.Differ() != "" {
				t.Errorf("%s: %v, %q", id, n.group.Err(), n.group.Differ())
			}
			if n.group.Compared() == 0 {
				t.Errorf("%s has compared nothing", id)
			}
		}
	})
}

func TestStoreStopsWhenItDivergesFromMajority(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		w := newWriter(t, g.leader())
		w.reserve(0, 50, 100)
		time.Sleep(time.Second)
		odd := g.follower()
		corruptKey(t, odd.st, 7)
		testenv.Eventually(t, time.Minute, "its end", func() bool { return odd.group.Err() != nil })
		if err := odd.group.Err(); !errors.As(err, new(*raftnode.DifferError)) || odd.st.Identity.Identity().Discard == "" {
			t.Errorf("%v, identity %+v", err, odd.st.Identity.Identity())
		}
		time.Sleep(time.Minute)
		for id, n := range g.nodes {
			if n != odd && (n.group.Err() != nil || n.group.Differ() != "") {
				t.Errorf("%s: %v, %q", id, n.group.Err(), n.group.Differ())
			}
		}
	})
}

func TestStoresReportDivergenceWhenNoMajorityAgrees(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		w := newWriter(t, g.leader())
		w.reserve(0, 50, 100)
		time.Sleep(time.Second)
		corruptKey(t, g.disks["n1"], 7)
		corruptKey(t, g.disks["n2"], 8)
		testenv.Eventually(t, time.Minute, "a word of it", func() bool { return g.leader().group.Differ() != "" })
		time.Sleep(time.Minute)
		for id, n := range g.nodes {
			if err := n.group.Err(); err != nil || !strings.Contains(n.group.Differ(), "no majority") {
				t.Errorf("%s: %v, %q", id, err, n.group.Differ())
			}
		}
		good := g.disks["n3"].Keys
		for _, key := range []uint64{7, 8} {
			for _, id := range []string{"n1", "n2"} {
				r, _ := good.Get(uid(key))
				g.disks[id].Keys.Put(uid(key), r)
				g.disks[id].Keys.PutGaps(uid(key), good.Gaps(uid(key)))
			}
		}
		testenv.Eventually(t, time.Minute, "peace", func() bool { return g.leader().group.Differ() == "" })
	})
}

func TestDivergedStoreResyncsOnRestart(t *testing.T) {
	testenv.Long(t)
	g := newRealGroup(t, 3, nil)
	w := newWriter(t, g.leader())
	w.reserve(0, 500, 100)
	odd := g.follower()
	id := odd.cfg.ID
	testenv.Eventually(t, 20*time.Second, "the follower has all", func() bool { _, ok := odd.st.Keys.Get(uid(499)); return ok })
	corruptKey(t, odd.st, 7)
	w.propose(state.Compare{Limit: 1000})
	select {
	case err := <-odd.Failed():
		if !errors.As(err, new(*raftnode.DifferError)) {
			t.Fatal(err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("it serves on")
	}
	g.kill(id)
	again := g.mustStart(id)
	testenv.Eventually(t, 30*time.Second, "it takes part again", func() bool { return again.st.Identity.Identity().Joined })
	sameState(t, g.leader(), again, 500)
	if _, err := os.Stat(filepath.Join(g.dirs[id], "put-aside", "state.db")); err != nil {
		t.Errorf("the old state is not kept: %v", err)
	}
}
