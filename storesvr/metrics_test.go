package storesvr

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/leader"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// gather returns the node's metrics, keyed by name and label values. For a summary it returns the
// sample count.
func gather(t *testing.T, n *Node) map[string]float64 {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	if err := reg.Register(n.Collector()); err != nil {
		t.Fatal(err)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			name := f.GetName()
			for _, l := range m.Label {
				name += " " + l.GetValue()
			}
			switch {
			case m.Gauge != nil:
				out[name] = m.Gauge.GetValue()
			case m.Counter != nil:
				out[name] = m.Counter.GetValue()
			case m.Summary != nil:
				out[name] = float64(m.Summary.GetSampleCount())
			}
		}
	}
	return out
}

func TestMetricsReportRoleAndActivity(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		time.Sleep(time.Second)
		lead, follower := g.leader(), g.follower()
		before := gather(t, lead)
		a.reserve(a.anyKey(), 10)
		if rep, err := a.execute(state.Op{Kind: state.OpReserve, Key: a.anyKey(), Epoch: 99, Step: 10}); err != nil || rep.Results[0].Refusal != state.RefusedEpoch {
			t.Fatalf("%+v %v", rep, err)
		}
		if _, err := executeBatch(follower, metaOf(t, lead).Genesis.ClusterID, state.Batch{Session: 1, Incarnation: 1, Seq: 99}); err == nil {
			t.Fatal("a follower executed a batch")
		}
		const p = "seqsvr_store_"
		got := gather(t, lead)
		for name, want := range map[string]float64{
			p + "leader": 1, p + "sessions": 1, p + "sections": 16, p + "sections_unowned": 0, p + "sections_moving": 0,
			p + "unclean_epochs": 0, p + "raft_last_contact_seconds": 0,
			p + "batches_total":    before[p+"batches_total"] + 2,
			p + "operations_total": before[p+"operations_total"] + 2,
			p + "refusals_total not the section's present epoch operation": 1,
		} {
			if v, ok := got[name]; !ok || v != want {
				t.Errorf("leader: %s is %v (there: %v), want %v", name, v, ok, want)
			}
		}
		if got[p+"applied_index"] <= before[p+"applied_index"] || got[p+"raft_term"] < 2 {
			t.Errorf("%v", got)
		}
		got = gather(t, follower)
		c, ok := got[p+"raft_last_contact_seconds"]
		if got[p+"leader"] != 0 || got[p+"refusals_total not leader request"] != 1 || !ok || c > 1 {
			t.Errorf("follower: %v", got)
		}
	})
}

func TestMetricsReportTheStoresRequestIDCapacity(t *testing.T) {
	simulate(t, 3, func(c *Config) { c.RequestIDs = 1234 }, func(t *testing.T, g *group) {
		g.leader()
		if got := gather(t, g.follower())["seqsvr_store_request_ids_capacity"]; got != 1234 {
			t.Errorf("the capacity is %v, want 1234", got)
		}
	})
}

func TestMetricsReportFlushesAndSnapshots(t *testing.T) {
	testenv.Slow(t)
	g := newRealGroup(t, 1, func(c *Config) { c.StateFile.FlushKeys = 100 })
	n := g.leader()
	w := newWriter(t, n)
	w.reserve(0, 10, 100)
	got := gather(t, n)
	if got["seqsvr_store_overlay_dirty_keys"] < 10 || got["seqsvr_store_flush_seconds"] != 0 {
		t.Fatalf("before a flush: %v", got)
	}
	if err := n.group.Raft().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	w.reserve(10, 210, 100) // more keys than the highest threshold
	testenv.Eventually(t, 20*time.Second, "the flush ends", func() bool {
		got = gather(t, n)
		return got["seqsvr_store_overlay_dirty_keys"] == 0 && got["seqsvr_store_flush_seconds"] > 0
	})
	if got["seqsvr_store_flush_seconds"] != 1 || got["seqsvr_store_snapshots_total"] != 1 {
		t.Fatalf("after a snapshot and a flush: %v", got)
	}
}

func TestUnknownRefusalCodeHasMetricLabel(t *testing.T) {
	if requestKind(1) != "not leader" || state.Refusal(leader.RefusalKindsMax-1).String() != "refusal(31)" {
		t.Error(requestKind(1), state.Refusal(31))
	}
}

// The alerts rely on this metric to tell a retired Set from one that is down.
func TestMetricsListTheSetsUntilTheyAreRetired(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		first := w.of["s1"].leader()
		listed := func() [2]float64 {
			got := gather(t, first)
			return [2]float64{got["seqsvr_store_set_map_member s1"], got["seqsvr_store_set_map_member s2"]}
		}
		before := listed()
		rep, err := first.admin.SetRetire(t.Context(), &seqpb.SetRetireRequest{Name: "s2"})
		if after := listed(); err != nil || before != [2]float64{1, 1} || after != [2]float64{1, 0} {
			t.Errorf("listed are %v, and then %v; the retirement gave %v, %v", before, after, rep, err)
		}
	})
}
