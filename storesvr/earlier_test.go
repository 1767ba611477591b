package storesvr

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func propose(t *testing.T, n *Node, c state.Command) {
	t.Helper()
	if rep, err := n.group.Propose(t.Context(), c); err != nil || rep.Refusal != state.OK {
		t.Fatalf("%T: %v %v", c, rep.Refusal, err)
	}
}

func TestEmptyAddedSetClosesOnlyIfItOwnsKeys(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 1}, func(c *Config) { c.MayHaveLostData = c.Set == "s2" }, func(t *testing.T, w *multiSet) {
		second := w.of["s2"]
		restartEmpty := func() *Node {
			second.kill("n1")
			second.disks["n1"] = emptyGroup(t, 1, nil).disks["n1"]
			return second.start("n1")
		}
		if closed := metaOf(t, second.leader()).Closed; closed != "" {
			t.Fatalf("the new Set is closed: %s", closed)
		}

		propose(t, w.of["s1"].leader(), state.Close{Reason: "stale"})
		n := restartEmpty()
		time.Sleep(time.Minute)
		if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "only an open directory") {
			t.Fatalf("beside a closed directory: %v", err)
		}
		propose(t, w.of["s1"].leader(), state.Reopen{Margin: 1})
		if closed := metaOf(t, second.leader()).Closed; closed != "" {
			t.Fatalf("the Set without keys is closed: %s", closed)
		}

		w.owner("s1")
		w.owner("s2")
		w.await(w.move("s1", "s2", uids(0, 255)), time.Minute, "done")
		restartEmpty()
		if m := metaOf(t, second.leader()); m.Closed == "" || !m.Owns(uid(5)) {
			t.Errorf("the lost Set has the ranges %v, and closed is %q", m.Ranges, m.Closed)
		}
	})
}

func TestMigrationToOrFromAClosedSetIsRefused(t *testing.T) {
	for _, closed := range []string{"s1", "s2"} {
		simulateSets(t, map[string]int{"s1": 1, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
			propose(t, w.of[closed].leader(), state.Close{Reason: "stale"})
			w.owner("s2")
			rep, err := w.of["s1"].leader().admin.SetMove(t.Context(), &seqpb.SetMoveRequest{From: "s1", To: "s2", Ranges: []*seqpb.Range{uids(0, 255)}})
			if err != nil || !strings.Contains(fmt.Sprint(rep.Refusal), "is closed") {
				t.Errorf("%s is closed: %v, %v", closed, rep, err)
			}
		})
	}
}

func TestMigrationWaitsForASetThatClosesMeanwhile(t *testing.T) {
	for _, step := range []string{"OpenPart", "Freeze"} {
		for _, closed := range []string{"s1", "s2"} {
			t.Run(step+"/"+closed, func(t *testing.T) {
				simulateSets(t, map[string]int{"s1": 1, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
					w.owner("s2")
					n := w.of[closed].leader()
					w.atNth(step, 1, func() {
						if _, err := n.group.Propose(t.Context(), state.Close{Reason: "stale"}); err != nil {
							t.Error(err)
						}
					})
					id := w.move("s1", "s2", uids(0, 255))
					time.Sleep(20 * time.Second)
					w.ownedBy(uid(5), "s1")
					if got := fmt.Sprint(w.status(id)); !strings.Contains(got, "is closed") {
						t.Errorf("the status lacks the cause: %s", got)
					}
					if out := metaOf(t, w.of["s1"].leader()).Out; step == "OpenPart" && closed == "s2" && len(out) > 0 {
						t.Errorf("keys were frozen for a closed target: %v", out)
					}
					propose(t, n, state.Reopen{Margin: 1})
					w.await(id, time.Minute, "done")
					w.ownedBy(uid(5), "s2")
				})
			})
		}
	}
}

// The lost Set gets its ranges back without their counters, so the target would restart them at 1.
func TestMigrationTakesNothingFromASourceThatLostItsData(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 1}, func(c *Config) { c.MayHaveLostData = c.Set == "s2" }, func(t *testing.T, w *multiSet) {
		w.owner("s1")
		w.owner("s2")
		w.await(w.move("s1", "s2", uids(0, 255)), time.Minute, "done")
		second := w.of["s2"]
		killed := w.atNth("OpenPart", 1, func() { second.kill("n1") })
		id := w.move("s2", "s1", uids(0, 255))
		testenv.Eventually(t, time.Minute, "the source is lost", killed.Load)
		second.disks["n1"] = emptyGroup(t, 1, nil).disks["n1"]
		second.start("n1")
		time.Sleep(30 * time.Second)
		w.ownedBy(uid(5), "s2")
		propose(t, second.leader(), state.Reopen{Margin: 1000})
		w.await(id, time.Minute, "done")
		if got := metaOf(t, w.of["s1"].leader()).Untouched; got < 1000 {
			t.Errorf("the moved keys start above %d, without the margin", got)
		}
	})
}

func TestIgnoredBootstrapSettingsAreLogged(t *testing.T) {
	for applied, want := range map[bool]int{true: 0, false: 2} {
		core, logs := observer.New(zap.WarnLevel)
		given := applied
		simulate(t, 1, func(c *Config) {
			if c.Logger = zap.New(core); given {
				c.InitialAdmin, c.ClusterID = "admin", "chosen"
			}
		}, func(t *testing.T, g *group) {
			g.leader()
			time.Sleep(time.Second)
			g.kill("n1")
			given = true
			g.start("n1")
			time.Sleep(time.Minute)
			if got := logs.FilterMessageSnippet("applies only at bootstrap"); got.Len() != want {
				t.Errorf("applied is %v: %v", applied, got.All())
			}

			// The warnings advise removing the settings.
			g.kill("n1")
			given = false
			g.start("n1")
			time.Sleep(time.Minute)
			g.leader()
			if got := logs.FilterMessageSnippet("applies only at bootstrap"); got.Len() != want {
				t.Errorf("without the settings: %v", got.All())
			}
		})
	}
}

func TestFirstSetStartsClosedIfAnyStoreMayHaveLostData(t *testing.T) {
	for doubting, wantClosed := range map[string]bool{"": false, "n1": true, "n3": true} {
		simulate(t, 3, func(c *Config) { c.MayHaveLostData, c.ClusterID = c.ID == doubting, "chosen" }, func(t *testing.T, g *group) {
			if routes, err := g.leader().Leader().Routes().GetRoutes(t.Context(), &seqpb.RoutesRequest{}); err != nil || routes.Provisional != wantClosed {
				t.Errorf("%q may have lost data, and the routes are provisional: %v, %v", doubting, routes.GetProvisional(), err)
			}
			if id := metaOf(t, g.leader()).Genesis.ClusterID; (id == "chosen") == wantClosed {
				t.Errorf("%q may have lost data, and the cluster has the ID %s", doubting, id)
			}
			if closed := metaOf(t, g.leader()).Closed; (status.KindOfClosed(closed) == status.ClosedEmpty) != wantClosed {
				t.Errorf("%q may have lost data, and closed is %q", doubting, closed)
			}
		})
	}
}

func TestOnlyAnUnusedSetOpensAsANewCluster(t *testing.T) {
	backups := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(backups, "s1-n9-1.seqbackup"), nil, 0o600))
	for refusal, c := range map[string]struct {
		backupDir string
		prepare   func(*group)
	}{
		"":                   {},
		"has existed before": {backupDir: backups},
		"has never served": {prepare: func(g *group) {
			g.mustPropose(state.Reopen{})
			g.mustPropose(state.Close{Reason: "stale"})
		}},
		"has counters": {prepare: func(g *group) {
			g.mustPropose(state.Reopen{})
			a := g.owner("a1")
			_, err := a.execute(state.Op{Kind: state.OpReserve, Key: uid(5), Epoch: a.epoch(uid(5).Section(16)), Step: 100})
			testenv.Must(t, err)
			g.mustPropose(state.Close{Reason: status.FoundClosed})
		}},
	} {
		simulate(t, 1, func(cfg *Config) { cfg.MayHaveLostData, cfg.BackupDir = true, c.backupDir }, func(t *testing.T, g *group) {
			if c.prepare != nil {
				c.prepare(g)
			}
			rep, err := g.leader().admin.ReopenSet(t.Context(), &seqpb.ReopenSetRequest{NewCluster: true})
			testenv.Must(t, err)
			m := metaOf(t, g.leader())
			if !strings.Contains(rep.Refusal.GetMessage(), refusal) || (m.Closed == "") != (refusal == "") || m.Untouched != 0 {
				t.Errorf("want the refusal %q: %v; closed is %q, and the margin %d", refusal, rep.Refusal, m.Closed, m.Untouched)
			}
		})
	}
}
