package storesvr

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// laggingWire is a Raft transport that delivers heartbeats to one store but drops the entries after
// a given index.
type laggingWire struct {
	*raft.InmemTransport
	lag *atomic.Pointer[lag]
}

type lag struct {
	id    string
	after uint64
}

func (laggingWire) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (w laggingWire) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if l := w.lag.Load(); l != nil && l.id == string(id) && len(q.Entries) > 0 && q.PrevLogEntry >= l.after {
		// Forward the request without its entries. If the follower rejects it, the leader must see
		// that reply to find where their logs match.
		probe := *q
		probe.Entries = nil
		if err := w.InmemTransport.AppendEntries(id, to, &probe, r); err != nil || !r.Success {
			return err
		}
		return errors.New("dropped")
	}
	return w.InmemTransport.AppendEntries(id, to, q, r)
}

func TestLaggingStoreWritesNoBackup(t *testing.T) {
	testenv.Slow(t)
	for name, fault := range map[string]func(g *group, id string){
		"lagging":   func(*group, string) {},
		"cut off":   func(g *group, id string) { g.setCut(id, true) },
		"restarted": func(g *group, id string) { g.kill(id); g.start(id) },
		"refilling": func(g *group, id string) { g.kill(id); g.disks[id] = durable.MemoryStorage(); g.start(id) },
	} {
		t.Run(name, func(t *testing.T) {
			var lagging atomic.Pointer[lag]
			tune := func(c *Config) { c.BackupDir, c.BackupEvery, c.BackupKeep = t.TempDir(), 10*time.Second, 2 }
			simulateOver(t, 3, tune, func(tr *raft.InmemTransport) raft.Transport { return laggingWire{tr, &lagging} }, func(t *testing.T, g *group) {
				w, id := newWriter(t, g.leader()), g.follower().cfg.ID
				time.Sleep(time.Second)
				lagging.Store(&lag{id, w.n.group.Status().Applied + 1})
				for i := range uint64(1100) { // write more entries than one AppendEntries request holds
					w.reserve(i, i+1, 100)
				}
				fault(g, id)
				keeper := g.nodes[id].backups
				before := keeper.Covers()
				time.Sleep(25 * time.Second)
				if keeper.Covers() != before {
					t.Fatalf("a backup at entry %d of %d", g.nodes[id].group.Status().Applied, w.n.group.Status().Applied)
				}
				lagging.Store(nil)
				g.setCut(id, false)
				testenv.Eventually(t, time.Minute, "a backup after catching up", func() bool { return keeper.Covers() != before })
			})
		})
	}
}

func TestLeaderReplicatesNewPeakAllocationRate(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		g.owner("a1").reserve(uid(1), 50_000)
		testenv.Eventually(t, time.Minute, "the peak rate in a follower's state", func() bool { return metaOf(t, g.follower()).Recovery.Growth.Peak == 5000 })
	})
}

type backupRecorder struct {
	chunks []*seqpb.BackupChunk
}

func (*backupRecorder) Context() context.Context { return context.Background() }

func (r *backupRecorder) Send(c *seqpb.BackupChunk) error {
	r.chunks = append(r.chunks, c)
	return nil
}

func TestOutOfServiceSetAllowsExportButRejectsBackup(t *testing.T) {
	simulate(t, 1, func(c *Config) { c.MayHaveLostData = true }, func(t *testing.T, g *group) {
		for _, transient := range []bool{false, true} {
			var stream backupRecorder
			if err := g.leader().admin.Backup(&seqpb.BackupRequest{Transient: transient, MaxVersion: state.MaxVersion}, &stream); err != nil || len(stream.chunks) == 0 {
				t.Fatalf("transient=%v: %d chunks, error %v", transient, len(stream.chunks), err)
			}
			refusal := stream.chunks[0].GetRefusal().GetMessage()
			if transient && refusal != "" || !transient && !strings.Contains(refusal, "the Set is closed") {
				t.Errorf("transient=%v: refusal %q", transient, refusal)
			}
		}
	})
}

func TestBackupIsRefusedToASeqctlThatCannotReadIt(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		for _, version := range []uint32{0, state.MinVersion - 1, state.MaxVersion} {
			var stream backupRecorder
			testenv.Must(t, g.leader().admin.Backup(&seqpb.BackupRequest{MaxVersion: version}, &stream))
			first := stream.chunks[0]
			refused := strings.Contains(first.GetRefusal().GetMessage(), "upgrade its binary")
			if refused != (version < state.MinVersion) || refused != (len(first.Data) == 0) {
				t.Errorf("version %d: %d bytes and the refusal %v", version, len(first.Data), first.Refusal)
			}
		}
	})
}

func TestOnlyABackupThatWasServedIsAuditedAsOne(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		request := func(n *Node, transient bool) {
			testenv.Must(t, n.admin.Backup(&seqpb.BackupRequest{Transient: transient, MaxVersion: state.MaxVersion}, &backupRecorder{}))
			time.Sleep(5 * time.Second)
		}
		request(g.follower(), false)
		request(g.leader(), true)
		request(g.leader(), false)
		propose(t, g.leader(), state.Close{Reason: "stale"})
		request(g.leader(), false)
		var got []string
		testenv.Must(t, g.leader().group.Read(func(st *state.State) {
			for _, e := range st.Events.List {
				if e.Kind == "backup" || e.Kind == "export" {
					got = append(got, fmt.Sprintf("%s failed=%v", e.Kind, e.Failed))
				}
			}
		}))
		if want := []string{"export failed=false", "backup failed=false", "backup failed=true"}; !slices.Equal(got, want) {
			t.Errorf("the audit log has %q, want %q", got, want)
		}
	})
}

func TestBackupsShareTheDiskOnlyIfTheirFreeSpaceIsTheStores(t *testing.T) {
	cfg := Config{BackupDir: t.TempDir()}
	free, err := format.Free(cfg.BackupDir)
	testenv.Must(t, err)
	for name, c := range map[string]struct {
		readings []uint64
		want     bool
	}{
		"a store that writes meanwhile": {[]uint64{2 * free, free / 2}, true},
		"a fuller disk":                 {[]uint64{free / 2, free / 2}, false},
		"an emptier disk":               {[]uint64{2 * free, 2 * free}, false},
	} {
		got := cfg.backupsShareDisk(func() (next uint64, _ error) {
			next, c.readings = c.readings[0], c.readings[1:]
			return next, nil
		})
		if got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
