package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func healthy() *seqpb.SetStatus {
	return &seqpb.SetStatus{
		Name: "s1", Sections: 1024,
		Stores: []*seqpb.StoreStatus{
			{Id: "n1", Role: "leader", Applied: 500},
			{Id: "n2", Role: "follower", Applied: 498, LastContactMs: 31},
		},
		Allocs: []*seqpb.AllocStatus{{Id: "a1", State: "serving", Sections: 1024, LeaseMs: 1700}},
	}
}

func TestProblemsAreReportedMostSevereFirst(t *testing.T) {
	now := time.UnixMilli(10_000_000)
	for _, c := range []struct {
		name   string
		change func(*seqpb.SetStatus)
		want   []string
	}{
		{"nothing", func(*seqpb.SetStatus) {}, nil},
		{"the lowest cluster version", func(s *seqpb.SetStatus) { s.ClusterVersion = 11 }, nil},
		{"an older cluster version", func(s *seqpb.SetStatus) { s.ClusterVersion = 9 }, []string{"Set s1 is at cluster version 9, and this release needs 11"}},
		{"nobody who knows anything of it", func(s *seqpb.SetStatus) { *s = seqpb.SetStatus{Name: "s1"} }, []string{"Set s1 does not answer"}},
		{"unowned sections", func(s *seqpb.SetStatus) { s.Unowned = 12 }, []string{"Set s1: 12 of 1024 sections have no owner"}},
		{"no leader, so leases are not known", func(s *seqpb.SetStatus) { s.Stores[0].Role, s.Allocs[0].LeaseMs = "follower", 0 }, []string{"Set s1 has no leader"}},
		{"no quorum", func(s *seqpb.SetStatus) { s.Stores[0].Role, s.Stores[0].LastContactMs = "follower", 9000 },
			[]string{"Set s1 has no quorum: 1 of 2 stores are unreachable (n1)"}},
		{"expired lease", func(s *seqpb.SetStatus) { s.Allocs[0].LeaseMs = 0 }, []string{"The lease of a1 has expired"}},
		{"silent owner", func(s *seqpb.SetStatus) { s.Allocs[0].State = "silent" }, []string{"AllocSvr a1 is unreachable"}},
		{"owner without sections", func(s *seqpb.SetStatus) { s.Allocs[0].State = "idle" }, []string{"a1 has no sections"}},
		{"lagging follower", func(s *seqpb.SetStatus) { s.Stores[0].Applied = 50_498 }, []string{"Set s1: store n2 is 50000 entries behind"}},
		{"follower that does not answer", func(s *seqpb.SetStatus) { s.Stores[1].Applied = 0 }, []string{"Set s1: store n2 does not report its progress"}},
		{"stalled disk", func(s *seqpb.SetStatus) {
			s.Stores[0].Applied, s.Stores[1].Report = 50_498, &seqpb.NodeReport{DiskStalledMs: 7400, DiskSlow: true}
		}, []string{"Set s1: store n2 cannot write: its disk has not answered for 7s"}},
		{"slow disk", func(s *seqpb.SetStatus) { s.Stores[1].Report = &seqpb.NodeReport{DiskSlow: true, LogWriteUs: 240_300} },
			[]string{"Set s1: the disk of store n2 is slow: a write takes 240ms"}},
		{"silent follower", func(s *seqpb.SetStatus) { s.Stores[1].LastContactMs, s.Stores[1].Applied = 75_400, 0 },
			[]string{"Set s1: store n2 is unreachable"}},
		{"election with a majority up", func(s *seqpb.SetStatus) {
			s.Stores[0].Role, s.Stores = "follower", append(s.Stores, &seqpb.StoreStatus{Id: "n3", Unreachable: true})
		}, []string{"Set s1 has no leader", "Set s1: store n3 is unreachable"}},
		{"non-voters make no quorum", func(s *seqpb.SetStatus) {
			s.Stores[0].Role, s.Stores = "joining", append(s.Stores, &seqpb.StoreStatus{Id: "n3", Unreachable: true})
		}, []string{"Set s1 has no quorum: 1 of 3 stores are unreachable (n3)"}},
		{"a majority on empty disks", func(s *seqpb.SetStatus) {
			s.Stores[0].Role, s.Stores[0].Voter = "joining", true
			s.Stores = append(s.Stores, &seqpb.StoreStatus{Id: "n3", Voter: true, Unreachable: true})
		}, []string{"Set s1 has no quorum: 1 of 3 stores run on empty or stale data (n1); unreachable: n3"}},
		{"arena", func(s *seqpb.SetStatus) {
			s.Allocs[0].Report = &seqpb.NodeReport{ArenaFull: true, ArenaDeleted: true, ArenaLimitBytes: 64 << 20}
		}, []string{"The arena of a1 is full at 64 MB", "The arena file of a1 was deleted"}},
		{"short deduplication window", func(s *seqpb.SetStatus) {
			s.Allocs[0].Report = &seqpb.NodeReport{RequestWindowMs: 1_200_000, RequestWindowEffectiveMs: 10_400}
		}, []string{"AllocSvr a1 deduplicates retries for 10s instead of 20m0s"}},
		{"certificates", func(s *seqpb.SetStatus) {
			in := func(days time.Duration) int64 { return now.Add(days * 24 * time.Hour).UnixMilli() }
			s.Stores[0].Report = &seqpb.NodeReport{CertExpiryMs: in(14), CaExpiryMs: in(5)}
			s.Stores[1].Report = &seqpb.NodeReport{CertExpiryMs: in(13), CaExpiryMs: in(500)}
			s.Allocs[0].Report = &seqpb.NodeReport{CertExpiryMs: in(0)}
		}, []string{
			"The certificate of a1 expired on 1970-01-01 02:46 UTC", "The certificate of n2 expires on 1970-01-14 02:46 UTC",
			"The CA certificate of Set s1 expires on 1970-01-06 02:46 UTC",
		}},
		{"nobody to serve", func(s *seqpb.SetStatus) { s.Allocs, s.Unowned = nil, 1024 }, []string{"Set s1 has no AllocSvr"}},
		{"closed", func(s *seqpb.SetStatus) { s.Closed = "its stores are old copies" }, []string{"Set s1 is closed: its stores are old copies"}},
		{"stores that differ, and an old backup", func(s *seqpb.SetStatus) {
			s.Stores[0].Report, s.Differ = &seqpb.NodeReport{BackupEveryMs: 60_000, BackupAgeMs: 10_000_000}, "different counters"
		}, []string{"Set s1: different counters", "Set s1: the newest backup is 2h46m40s old on n1, but the interval is 1m0s"}},
		{"an old upload, and a store without a bucket", func(s *seqpb.SetStatus) {
			s.Stores[1].Report = &seqpb.NodeReport{}
			s.Stores[0].Report = &seqpb.NodeReport{BackupEveryMs: 60_000, UploadUrl: "s3://b/c", UploadAgeMs: 600_000}
		}, []string{
			"Set s1: the newest upload of n1 is 10m0s old, but the interval is 1m0s",
			"Set s1: store n2 uploads no backups, although others upload to s3://b/c: set its backup_url",
		}},
		{"failing backups, and the worse thing first", func(s *seqpb.SetStatus) {
			s.Stores[0].Report, s.Unowned = &seqpb.NodeReport{BackupEveryMs: 1, BackupFailure: "disk full"}, 3
		},
			[]string{"Set s1: 3 of 1024 sections have no owner", "Set s1: backups fail on n1: disk full"}},
	} {
		s := healthy()
		c.change(s)
		var got []string
		for _, p := range Problems([]Set{{SetStatus: s}}, nil, now) {
			got = append(got, p.What)
			if p.Kind == "" || p.Why == "" || p.Command == "" {
				t.Errorf("%s: %+v says not what to do", c.name, p)
			}
			if p.Kind == NoQuorum && (!strings.Contains(p.Why, status.RecoveryRunbook) || !strings.Contains(p.Why, "--counters")) {
				t.Errorf("%s: %q lacks the manual's command", c.name, p.Why)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
	if got := Problems(nil, nil, now); len(got) != 1 {
		t.Errorf("a cluster without Sets: %v", got)
	}
}

func TestSuggestedFixCommandsMatchHowClusterIsDeployed(t *testing.T) {
	const (
		run     = "systemctl start seqsvr # or seqsvr run --config seqsvr.yaml"
		either  = run + "; with separate tiers: "
		restart = "systemctl restart seqsvr # on n1, or restart its container"
	)
	for name, c := range map[string]struct {
		change             func(*seqpb.SetStatus)
		combined, separate []string
	}{
		"stopped node": {func(s *seqpb.SetStatus) { s.Stores[1].Unreachable = true }, []string{run}, []string{"storesvr --config storesvr.yaml"}},
		"lost node": {
			func(s *seqpb.SetStatus) { s.Lost = []*seqpb.AllocStatus{{Id: s.Allocs[0].Id[:1] + "2"}} },
			[]string{run}, []string{"allocsvr --config allocsvr.yaml"},
		},
		"no AllocSvr": {func(s *seqpb.SetStatus) { s.Allocs = nil }, []string{either + "allocsvr"}, []string{either + "allocsvr"}},
		"stores known by address": {
			func(s *seqpb.SetStatus) { s.Stores = []*seqpb.StoreStatus{{Id: "h:1", Addr: "h:1", Unreachable: true}} },
			[]string{either + "storesvr"}, []string{either + "storesvr"},
		},
		"arena": {
			func(s *seqpb.SetStatus) {
				s.Allocs[0].Report = &seqpb.NodeReport{ArenaFull: true, ArenaDeleted: true, RequestWindowMs: 1}
			},
			slices.Repeat([]string{restart}, 3), slices.Repeat([]string{"seqctl restart a1"}, 3),
		},
		"certificate": {
			func(s *seqpb.SetStatus) {
				s.Stores[0].Report = &seqpb.NodeReport{CertExpiryMs: 1}
				s.Allocs[0].Report = s.Stores[0].Report
			},
			[]string{"seqctl certs renew DIR"},
			[]string{"seqctl certs renew DIR", "seqctl certs renew DIR"},
		},
	} {
		for alloc, want := range map[string][]string{"n1": c.combined, "a1": c.separate} {
			s := healthy()
			s.Allocs[0].Id = alloc
			c.change(s)
			var got []string
			for _, p := range Problems([]Set{{SetStatus: s}}, nil, time.UnixMilli(2)) {
				got = append(got, p.Command)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, AllocSvr %s: %q, want %q", name, alloc, got, want)
			}
		}
	}
}
