package health_test

import (
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func inDays(days int) int64 { return now.AddDate(0, 0, days).UnixMilli() }

func threeNodes() *seqpb.SetStatus {
	s := &seqpb.SetStatus{Name: "s1", Sections: 1024, ClusterVersion: 5, ClockMs: uint64(now.UnixMilli()), ExactSpaces: []string{"chat"}}
	for i, id := range []string{"n1", "n2", "n3"} {
		report := &seqpb.NodeReport{CertExpiryMs: inDays(100 - i), CaExpiryMs: inDays(900), BackupEveryMs: 3_600_000, BackupAgeMs: uint64(i+1) * 600_000}
		s.Stores = append(s.Stores, &seqpb.StoreStatus{Id: id, Role: "follower", Voter: true, Version: "0.5.0", Report: report})
		s.Allocs = append(s.Allocs, &seqpb.AllocStatus{Id: id, State: "serving", LeaseMs: 1000, Version: "0.5.0"})
	}
	s.Stores[0].Role = "leader"
	return s
}

func TestSummary(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*seqpb.SetStatus)
		want   []string
	}{
		"healthy": {func(*seqpb.SetStatus) {}, []string{
			"tolerates: 1 failure", "versions: 0.5.0", "exact spaces: chat", "newest backup: 10 min old, on n1",
			"certificates: n3 expires in 98 days; the CA expires in 900 days",
		}},
		"one store down": {func(s *seqpb.SetStatus) { s.Stores[2].Unreachable, s.Stores[2].Report = true, nil }, []string{
			"!tolerates: no failure: the quorum needs every running store",
			"certificates: n2 expires in 99 days; the CA expires in 900 days; unknown on n3",
		}},
		"two stores":  {func(s *seqpb.SetStatus) { s.Stores = s.Stores[:2] }, []string{"!tolerates: no failure: the quorum needs every running store"}},
		"a non-voter": {func(s *seqpb.SetStatus) { s.Stores[2].Voter = false }, []string{"!tolerates: no failure: the quorum needs every running store"}},
		"one AllocSvr that takes sections": {
			func(s *seqpb.SetStatus) { s.Allocs[1].State, s.Allocs[2].LeaseMs = "drained", 0 },
			[]string{"!tolerates: no failure: it has no spare AllocSvr"},
		},
		"during an upgrade": {func(s *seqpb.SetStatus) { s.Stores[1].Version = "0.4.0" }, []string{"versions: 0.4.0 on n2; 0.5.0 on n1, n3"}},
		"stores without reports": {func(s *seqpb.SetStatus) {
			s.ClusterVersion, s.ExactSpaces, s.Allocs = 0, nil, s.Allocs[:1]
			for _, n := range s.Stores {
				n.Version, n.Report = "", nil
			}
		}, []string{"versions: 0.5.0 on n1; unknown on n2, n3", "exact spaces: none", "newest backup: unknown", "certificates: unknown"}},
		"neither backups nor TLS": {func(s *seqpb.SetStatus) {
			for _, n := range s.Stores {
				n.Report = &seqpb.NodeReport{}
			}
		}, []string{"newest backup: none scheduled", "certificates: none (no TLS)"}},
		"expired": {func(s *seqpb.SetStatus) { s.Stores[1].Report.CertExpiryMs = inDays(-1) }, []string{
			"!certificates: n2 expired on 2029-12-31; the CA expires in 900 days",
		}},
		"unmet declaration": {func(s *seqpb.SetStatus) { s.Stores[0].Report.SpaceUnmet, s.Stores[2].Report.SpaceUnmet = "x", "x" }, []string{
			"!configuration: on n1, n3, space x",
		}},
		"no store answers": {func(s *seqpb.SetStatus) { *s = seqpb.SetStatus{Name: "s1", Sections: 1024} }, []string{
			"tolerates: unknown", "versions: unknown", "exact spaces: unknown", "newest backup: unknown", "certificates: unknown",
		}},
	} {
		s := threeNodes()
		c.change(s)
		var got []string
		for _, l := range health.FactsOf(&health.Set{SetStatus: s}, now).Summary {
			text := l.Label + ": " + l.Text
			if l.Warn {
				text = "!" + text
			}
			got = append(got, text)
		}
		for _, want := range c.want {
			if !slices.Contains(got, want) {
				t.Errorf("%s: no %q in %q", name, want, got)
			}
		}
	}
}
