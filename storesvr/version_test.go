package storesvr

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// otherRelease performs the handshake of a binary that supports another cluster version.
type otherRelease struct {
	raftnet.Host
	version uint32
}

func (o otherRelease) Preamble(to string) raftnet.Preamble {
	p := o.Host.Preamble(to)
	p.MaxVersion = o.version
	return p
}

func helloOfVersion(node string, version uint32) *seqpb.Hello {
	h := hello(node)
	h.MaxVersion = version
	return h
}

func (g *group) settlesAtVersion(want uint32, when string) {
	g.t.Helper()
	time.Sleep(10 * time.Second)
	if got := g.leader().group.ClusterVersion(); got != want {
		g.t.Fatalf("%s: cluster version %d, want %d", when, got, want)
	}
}

func TestNewSetsBeginAtTheLowestVersionThatServes(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 3, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		for name, g := range w.of {
			if got := g.leader().group.ClusterVersion(); got < state.MinVersion {
				t.Errorf("set %s leads at cluster version %d", name, got)
			}
		}
	})
}

func TestLeaderRaisesAnOlderSetBeforeItServes(t *testing.T) {
	g := newRealGroup(t, 1, nil)
	g.leader()
	g.stop("n1")
	id, _, err := disk.LoadIdentity(g.dirs["n1"])
	testenv.Must(t, err)
	d, err := disk.OpenDir(g.dirs["n1"], id, disk.Options{})
	testenv.Must(t, err)
	applied, meta, err := d.State.Load()
	testenv.Must(t, err)
	meta.Version = state.MinVersion - 1
	d.State.Commit(applied, meta)
	testenv.Must(t, errors.Join(d.State.Flush(t.Context(), applied, meta), d.Close()))

	// No AllocSvr is connected, so nothing else raises the version.
	g.mustStart("n1")
	if got := g.leader().group.ClusterVersion(); got != state.MinVersion {
		t.Errorf("the Set serves at cluster version %d", got)
	}
}

// The nodes only claim the next version. This binary could not apply it, so one of them always holds it back.
func TestClusterVersionIsRaisedOnlyAfterEveryNodeIsUpgraded(t *testing.T) {
	const next = state.MaxVersion + 1
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		lead := g.leader()
		heldBack := func(want string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			if err := lead.leader.EnableVersion(t.Context(), next); !strings.Contains(fmt.Sprint(err), want) {
				t.Fatalf("got %v, want %q", err, want)
			}
		}
		followers := g.others(lead.cfg.ID)
		for _, id := range followers {
			heldBack(fmt.Sprintf("supports cluster version %d", state.MaxVersion))
			g.wires[id].SetHost(otherRelease{g.wires[id].speaker(), next})
		}
		heldBack("no AllocSvr is connected")
		g.attach(hello("a1"))
		g.attach(helloOfVersion("a2", next))
		heldBack("AllocSvr a1 supports")
		g.setCut(followers[0], true)
		heldBack("store " + followers[0])

		_, err := lead.group.ProposeEncoded(t.Context(), []byte{next, 44})
		if !strings.Contains(fmt.Sprint(err), fmt.Sprint(next)) {
			t.Errorf("a command of the next version: %v", err)
		}
		g.settlesAtVersion(state.MaxVersion, "at the end")
	})
}

func TestNodesOfAnOlderReleaseAreRefused(t *testing.T) {
	const old = state.MinVersion - 1
	want := fmt.Sprintf("supports cluster version %d", old)
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		g.owner("a1")
		g.kill(g.leader().cfg.ID)
		lead := g.leader()
		if r := g.attach(helloOfVersion("a2", old)).refusal; r.GetCode() != seqpb.RefusalCode_REFUSAL_WRONG_VERSION || !strings.Contains(r.Message, want) {
			t.Errorf("an old AllocSvr: %+v", r)
		}
		store := otherRelease{g.wires[g.follower().cfg.ID].speaker(), old}
		if p, _ := raftnet.Answer(g.wires[lead.cfg.ID].speaker(), store.Preamble(lead.cfg.ID)); !strings.Contains(p.Refused, want) {
			t.Errorf("an old store: %q", p.Refused)
		}
		rep, err := lead.moves.Directory(t.Context(), &seqpb.DirectoryRequest{Cluster: testCluster, MaxVersion: old})
		if err != nil || !strings.Contains(rep.Refusal.GetMessage(), want) {
			t.Errorf("an old Set: %+v, %v", rep, err)
		}
	})
}

// No store has applied an entry yet, so the Set's own cluster version refuses nobody.
func TestStoreOfAnOlderReleaseIsRefusedBeforeTheSetIsRaised(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a, b := nodeID(0), nodeID(1)
		if version := g.nodes[a].group.ClusterVersion(); version >= state.MinVersion {
			t.Fatalf("the Set is at version %d already", version)
		}
		for _, version := range []uint32{state.MinVersion - 1, state.MinVersion} {
			p, _ := raftnet.Answer(g.wires[a].speaker(), otherRelease{g.wires[b].speaker(), version}.Preamble(a))
			if strings.Contains(p.Refused, "upgrade its binary") != (version < state.MinVersion) {
				t.Errorf("version %d: %q", version, p.Refused)
			}
		}
	})
}

func TestSetOfAnOlderReleaseTakesNoPartInMigrationsAndDrops(t *testing.T) {
	const want = "set s2 is at cluster version 9, and this release needs"
	simulateSets(t, map[string]int{"s1": 1, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		w.owner("s1").fill(60)
		w.owner("s2")
		lead := w.of["s1"].leader()
		drop := func() string {
			q := &seqpb.SpaceSetRequest{Space: &seqpb.Space{Name: "conv"}, Setting: status.SettingDropped, CheckOnly: true}
			rep, err := lead.admin.SpaceSet(t.Context(), q)
			testenv.Must(t, err)
			return rep.GetRefusal().GetMessage()
		}
		w.onPartState(func(r *seqpb.PartStateReply) error { r.ClusterVersion = 9; return nil })
		if text := drop(); !strings.Contains(text, want) {
			t.Errorf("a drop: %q", text)
		}
		if text := w.tryMove(false).GetRefusal().GetMessage(); !strings.Contains(text, want) {
			t.Errorf("a new migration: %q", text)
		}
		// This start skips the check, like one of the older release.
		rep, err := lead.leader.Decree(t.Context(), state.StartMove{From: "s1", To: "s2"})
		testenv.Must(t, err)
		id := uint64(rep.Move)
		time.Sleep(time.Minute)
		if s := w.status(id); s.Keys != 0 || !strings.Contains(s.Reason, want) {
			t.Fatalf("the migration has not paused: %v", s)
		}
		if _, err := lead.moves.Abort(t.Context(), rep.Move, true); !strings.Contains(fmt.Sprint(err), "it is not lost") {
			t.Fatalf("an abort that declares the Set lost: %v", err)
		}

		w.onPartState(nil)
		w.await(id, time.Minute, "done")
		if text := drop(); strings.Contains(text, "cluster version") {
			t.Errorf("a drop after the upgrade: %q", text)
		}
	})
}

func TestNoSetIsBootstrappedForAClusterOfAnOlderRelease(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1}, nil, func(t *testing.T, w *multiSet) {
		w.oldDirectory.Store(true)
		g := emptyGroup(t, 1, func(c *Config) { w.configure("s2", c) })
		w.mu.Lock()
		w.of["s2"] = g
		w.mu.Unlock()
		g.startAll()
		defer g.stop()
		if time.Sleep(time.Minute); g.nodes[nodeID(0)].bootstrapped() {
			t.Fatal("the Set was bootstrapped")
		}
		w.oldDirectory.Store(false)
		g.leader()
	})
}

func TestRequestIDsAreNotExportedToAFirstSetThatWouldDropSome(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		lead := g.leader()
		for _, apart := range []bool{false, true} {
			rep, err := lead.moves.Export(t.Context(), &seqpb.ExportRequest{
				ClusterId: metaOf(t, lead).Genesis.ClusterID, Set: lead.cfg.Set, Range: uids(0, 599), RequestIds: true, GeneratedApart: apart,
			})
			if err != nil || (rep.Refusal == nil) != apart {
				t.Errorf("generated_apart %v: %v, %v", apart, rep, err)
			}
		}
	})
}

func TestFirstSetRaisesItsVersionOnlyAfterTheOtherSets(t *testing.T) {
	const next = state.MaxVersion + 1
	simulateSets(t, map[string]int{"s1": 1, "s2": 3}, nil, func(t *testing.T, w *multiSet) {
		check := func(set string) string { return fmt.Sprint(w.of[set].leader().moves.CheckOtherSets(t.Context(), next)) }
		if first, other := check("s1"), check("s2"); !strings.Contains(first, `set "s2" is still at`) || other != "<nil>" {
			t.Errorf("the first Set: %s; the other Set: %s", first, other)
		}
		w.onPartState(func(r *seqpb.PartStateReply) error { r.ClusterVersion = next; return nil })
		if text := check("s1"); text != "<nil>" {
			t.Errorf("after the other Set: %s", text)
		}
		for _, id := range w.of["s2"].others("") {
			w.of["s2"].setCut(id, true)
		}
		time.Sleep(10 * time.Second)
		if text := check("s1"); !strings.Contains(text, "has no leader") {
			t.Errorf("while the other Set has no leader: %s", text)
		}
	})
}
