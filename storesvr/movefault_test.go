package storesvr

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// atNth calls f once, just before the nth occurrence of a migration step. The returned flag is set
// after f has returned.
func (w *multiSet) atNth(step string, n int32, f func()) *atomic.Bool {
	var seen atomic.Int32
	var done atomic.Bool
	w.mu.Lock()
	defer w.mu.Unlock()
	w.atStep = func(s string) {
		if s == step && seen.Add(1) == n {
			f()
			done.Store(true)
		}
	}
	return &done
}

// Each subtest kills the leader of one Set just before a migration step runs for the second time.
// The migration must still complete on its own, and skip no numbers.
func TestMigrationSurvivesLeaderLossAtEachStep(t *testing.T) {
	testenv.Long(t)
	for _, step := range []string{"OpenPart", "Import", "Freeze", "Seal", "CommitPart", "Activate", "Drop", "EndPart"} {
		for _, who := range []string{"s1", "s2", "s3"} {
			t.Run(step+"/"+who, func(t *testing.T) {
				simulateSets(t, map[string]int{"s1": 3, "s2": 3, "s3": 3}, nil, func(t *testing.T, w *multiSet) {
					a := w.owner("s1")
					a.fill(60)
					w.await(w.move("s1", "s2", uids(0, 599)), time.Minute, "done")
					b, c := w.owner("s2"), w.owner("s3")
					b.requireNoGap(60, 57)
					var victim string
					died := w.atNth(step, 2, func() {
						n := w.of[who].leader()
						victim = n.cfg.ID
						go w.of[who].kill(victim)
						time.Sleep(50 * time.Millisecond)
					})
					id := w.move("s2", "s3", uids(0, 599))
					testenv.Eventually(t, 10*time.Second, "a death", func() bool { return died.Load() })
					time.Sleep(time.Second)
					w.of[who].start(victim)
					for _, o := range []*alloc{a, b, c} {
						o.ensureSession(t)
					}
					m := w.await(id, time.Minute, "done")
					if m.Keys != 60 {
						t.Errorf("%+v", m)
					}
					for i := range uint64(60) {
						w.ownedBy(uid(i*10), "s3")
					}
					c.requireNoGap(60, 57)
				})
			})
		}
	}
}

func TestKeysPausedForMigrationResumeIfOwnerDoesNotReleaseThemInTime(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 3, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		a := w.owner("s1")
		a.fill(20)
		a.setKeep(true)
		id := w.move("s1", "s2", uids(0, 199))
		n := w.of["s1"].leader()
		frozen := func() bool { return len(metaOf(t, n).Out) == 1 && metaOf(t, n).Out[1].Phase == state.OutFrozen }
		testenv.Eventually(t, time.Second, "a freeze", frozen)
		if r := a.reserve(uid(0), 200); r.Refusal != state.RefusedFrozen {
			t.Fatalf("raised while frozen: %+v", r)
		}
		took := testenv.Eventually(t, 10*time.Second, "a thaw", func() bool { return !frozen() })
		if took < 2*time.Second || took > 4*time.Second {
			t.Errorf("thawed after %v, the limit is %v", took, sets.FreezeTimeoutDefault)
		}
		testenv.Eventually(t, time.Second, "service", func() bool { return a.reserve(uid(0), 200).Refusal == state.OK })
		testenv.Eventually(t, time.Second, "the reason", func() bool {
			m := w.status(id)
			return m.State != "done" && strings.Contains(m.Reason, "vacate")
		})
		a.setKeep(false)
		m := w.await(id, time.Minute, "done")
		if m.Keys != 20 {
			t.Errorf("%+v", m)
		}
	})
}

func TestMigratingKeysStayPausedUntilCrashedCoordinatorReturns(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 1, "s3": 1}, nil, func(t *testing.T, w *multiSet) {
		a := w.owner("s1")
		a.fill(20)
		w.await(w.move("s1", "s2", uids(0, 199)), time.Minute, "done")
		b, c := w.owner("s2"), w.owner("s3")
		sealed := w.atNth("CommitPart", 1, func() {
			time.Sleep(time.Millisecond) // let the request that started the migration return before its store is killed
			go w.of["s1"].kill("n1")
			time.Sleep(50 * time.Millisecond)
		})
		id := w.move("s2", "s3", uids(0, 199))
		testenv.Eventually(t, 10*time.Second, "the seal", sealed.Load)
		time.Sleep(time.Minute)
		n := w.of["s2"].leader()
		if o := metaOf(t, n).Out[2]; o == nil || o.Phase != state.OutSealed {
			t.Fatalf("without the directory a sealed part became %+v", o)
		}
		rep, err := n.leader.Read(t.Context(), &seqpb.ReadRequest{ClusterId: b.welcome.ClusterId, Keys: []*seqpb.KeyRef{{Space: 1, Hi: 10}}})
		if err != nil || len(rep.Elsewhere) != 1 {
			t.Errorf("a sealed key was read: %v %v", rep, err)
		}
		w.of["s1"].start("n1")
		w.await(id, time.Minute, "done")
		c.requireNoGap(20, 57)
	})
}

// The source Set pauses migrating keys until the coordinator commits or aborts their transfer. If
// the target Set stays unreachable, the coordinator must abort.
func TestSourceServesMigratingKeysAgainWhenTargetStaysUnreachable(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 3, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		a := w.owner("s1")
		a.fill(20)
		cut := w.atNth("Freeze", 1, func() { w.setDown("s2", true) })
		id := w.move("s1", "s2", uids(0, 199))
		testenv.Eventually(t, 10*time.Second, "the loss", cut.Load)
		n := w.of["s1"].leader()
		phase := func() (p state.OutPhase) {
			if o := metaOf(t, n).Out[sets.MoveID(id)]; o != nil {
				p = o.Phase
			}
			return p
		}
		testenv.Eventually(t, time.Second, "a seal", func() bool { return phase() == state.OutSealed })
		if r := a.reserve(uid(0), 200); r.Refusal != state.RefusedFrozen {
			t.Fatalf("raised while sealed: %+v", r)
		}
		took := testenv.Eventually(t, time.Minute, "a thaw", func() bool { return phase() != state.OutSealed })
		if phase() != state.OutThawed || took < sets.FreezeTimeoutDefault || took > 3*sets.FreezeTimeoutDefault {
			t.Errorf("%v after %v, the limit of a freeze is %v", phase(), took, sets.FreezeTimeoutDefault)
		}
		if r := a.reserve(uid(0), 200); r.Refusal != state.OK || r.GapTo != 0 {
			t.Errorf("after the thaw: %+v", r)
		}
		if m := w.status(id); m.State == "done" || m.Parts != 0 || !strings.Contains(m.Reason, "s2") {
			t.Errorf("%+v", m)
		}
		w.setDown("s2", false)
		if m := w.await(id, time.Minute, "done"); m.Keys != 20 {
			t.Errorf("%+v", m)
		}
	})
}

// Aborting a migration during its second chunk leaves the first chunk with the target and all other
// keys with the source.
func TestAbortedMigrationLeavesRemainingKeysAtSource(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		a, b := w.owner("s1"), w.owner("s2")
		a.fill(60)
		w.atNth("Seal", 2, func() {
			rep, err := w.of["s1"].leader().admin.SetAbort(t.Context(), &seqpb.SetAbortRequest{Id: 1})
			if err != nil || rep.Refusal != nil || rep.Move.State != "aborting" {
				t.Errorf("abort: %v %v", rep, err)
			}
		})
		m := w.await(w.move("s1", "s2", uids(0, 599)), time.Minute, "aborted")
		if m.Parts != 1 || m.Keys == 0 || m.Keys >= 60 || len(m.Moved) != 1 {
			t.Errorf("%+v", m)
		}
		b.requireNoGap(int(m.Keys), 57)
		w.requireSplit(m.Keys, 60)
		for i := int(m.Keys); i < 60; i++ {
			if r := a.reserve(uid(uint64(i)*10), 200); r.Refusal != state.OK || r.GapTo != 0 {
				t.Fatalf("key %d: %+v", i*10, r)
			}
		}
	})
}

func TestInvalidMigrationsAreRejectedWithReason(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 1, "s3": 1}, nil, func(t *testing.T, w *multiSet) {
		a := w.owner("s1")
		a.fill(40)
		n := w.of["s1"].leader()
		ask := func(q *seqpb.SetMoveRequest) string {
			rep, err := n.admin.SetMove(t.Context(), q)
			if err != nil {
				t.Fatal(err)
			}
			return rep.GetRefusal().GetMessage()
		}
		for want, q := range map[string]*seqpb.SetMoveRequest{
			"to itself":              {From: "s1", To: "s1"},
			`no set "s9"`:            {From: "s1", To: "s9"},
			"owns nothing":           {From: "s2", To: "s1"},
			"uid:0-10 is not wholly": {From: "s2", To: "s1", Ranges: []*seqpb.Range{uids(0, 9)}},
			"outside":                {From: "s1", To: "s2", Ranges: []*seqpb.Range{uids(0, 1<<40)}},
			"is empty":               {From: "s1", To: "s2", Ranges: []*seqpb.Range{uids(9, 3)}},
			"name every position":    {From: "s1", To: "s2", Ranges: []*seqpb.Range{uids(0, 9), uids(9, 20)}},
			"without a valid space":  {From: "s1", To: "s2", Ranges: []*seqpb.Range{{Space: 1 << 20}}},
		} {
			if got := ask(q); !strings.Contains(got, want) {
				t.Errorf("%v: %q, want %q", q, got, want)
			}
		}
		w.mu.Lock()
		w.down["s3"] = true
		w.mu.Unlock()
		if got := ask(&seqpb.SetMoveRequest{From: "s1", To: "s3", Ranges: []*seqpb.Range{uids(0, 9)}}); !strings.Contains(got, `set "s3" has no leader`) {
			t.Errorf("%q", got)
		}
		list, err := n.admin.SetList(t.Context(), &seqpb.SetListRequest{})
		if err != nil || len(list.Sets) != 3 || list.Sets[0].Health != "ok" || list.Sets[1].Health != "no allocsvr" || list.Sets[2].Health != "unreachable" {
			t.Errorf("%v %v", list, err)
		}
		dry, err := n.admin.SetMove(t.Context(), &seqpb.SetMoveRequest{From: "s1", To: "s2", Ranges: []*seqpb.Range{uids(0, 199)}, DryRun: true})
		if err != nil || dry.Refusal != nil || dry.Move.KeysTotal != 20 || dry.Move.Parts != 2 {
			t.Errorf("%v %v", dry, err)
		}
		// Request an overlapping migration from Set s2, which redirects the caller to the directory
		// Set.
		a.setKeep(true)
		w.move("s1", "s2", uids(0, 199))
		asked := 0
		conns := leaderconn.New(func(addr string) (directAdmin, error) {
			n, err := w.node(addr)
			if err != nil {
				return directAdmin{}, err
			}
			return directAdmin{n.admin}, nil
		})
		err = conns.Once(t.Context(), w.stores("s2")[:1], false, func(_ context.Context, c directAdmin) (*seqpb.Refusal, error) {
			asked++
			rep, err := c.SetMove(t.Context(), &seqpb.SetMoveRequest{From: "s1", To: "s2", Ranges: []*seqpb.Range{uids(100, 300)}})
			return rep.GetRefusal(), err
		})
		if second := leaderconn.RefusalOf(err); asked != 2 || !strings.Contains(second.GetMessage(), "move 1, which is under way") {
			t.Errorf("%d stores asked: %v %v", asked, second, err)
		}
	})
}

// A recovery of the first Set can bring a dropped space back. A Set that had the flag in its Genesis would then
// delete the keys that it receives.
func TestNewSetKnowsOfDroppedSpacesOnlyFromTheMap(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1}, nil, func(t *testing.T, w *multiSet) {
		gone := state.AddSpace{Space: terms.Space{Name: "gone", Kind: terms.KindName, Dropped: true}}
		for _, c := range []state.Command{state.SetVersion{Version: state.MaxVersion}, gone} {
			if rep, err := w.of["s1"].leader().group.Propose(t.Context(), c); err != nil || rep.Refusal != state.OK {
				t.Fatalf("%T: %+v, %v", c, rep, err)
			}
		}
		second := emptyGroup(t, 1, func(c *Config) { w.configure("s2", c) })
		second.startAll()
		defer second.stop()
		meta := metaOf(t, second.leader())
		if dropped := terms.DroppedNames(meta.Genesis.Spaces); len(dropped) > 0 {
			t.Errorf("the Genesis has the dropped spaces %v", dropped)
		}
		if dropped := terms.DroppedNames(meta.Spaces()); !slices.Equal(dropped, []string{"gone"}) {
			t.Errorf("the Set knows of the dropped spaces %v", dropped)
		}
	})
}

func TestNewSetCopiesClusterSettingsFromFirstSet(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		one, two := metaOf(t, w.of["s1"].leader()), metaOf(t, w.of["s2"].leader())
		if one.Genesis.ClusterID != two.Genesis.ClusterID || len(two.Genesis.Spaces) != len(one.Genesis.Spaces) || len(two.Ranges) != 0 || two.Directory != nil {
			t.Errorf("%+v", two.Genesis)
		}
		testenv.Eventually(t, time.Minute, "the map", func() bool {
			m := metaOf(t, w.of["s2"].leader())
			return m.Published.Map.Version == metaOf(t, w.of["s1"].leader()).Published.Map.Version && m.Published.Map.Has("s2")
		})
		g := emptyGroup(t, 1, func(c *Config) {
			w.configure("s2", c)
			c.Cluster = "another"
		})
		n := g.start("n1")
		time.Sleep(20 * time.Second)
		if ok, _ := n.Leading(); ok || metaOf(t, n).Genesis.ClusterID != "" {
			t.Error("a set of another cluster bootstrapped itself")
		}
		g.stop()
	})
}
