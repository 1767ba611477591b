package storesvr

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestMigrationIsRejectedIfTargetHasFullDisk(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 3}, nil, func(t *testing.T, w *multiSet) {
		a := w.owner("s1")
		a.fill(60)
		leader := w.of["s2"].leader().cfg.ID
		follower := nodeID(0)
		if follower == leader {
			follower = nodeID(1)
		}
		const room = 60 * 256 // the free-space check before a migration assumes 256 bytes per key
		full := func(r *seqpb.PartStateReply) { r.FreeBytes = room - 1 }
		for name, tt := range map[string]struct {
			store  string
			answer func(*seqpb.PartStateReply)
			want   string
		}{
			"a full disk at the leader": {leader, full, `the disk of store ` + leader + ` of set "s2" has 0 MB free, and at least 60 keys need`},
			"a full disk at a follower": {follower, full, `the disk of store ` + follower + ` of set "s2" has 0 MB free, and at least 60 keys need`},
		} {
			w.onPartState(func(r *seqpb.PartStateReply) error {
				r.FreeBytes = room
				if r.Store == tt.store {
					tt.answer(r)
				}
				return nil
			})
			for _, dry := range []bool{true, false} {
				if text := w.tryMove(dry).GetRefusal().GetMessage(); !strings.Contains(text, tt.want) {
					t.Errorf("%s: %q", name, text)
				}
			}
		}
		w.onPartState(func(r *seqpb.PartStateReply) error { r.FreeBytes = room; return nil })
		if rep := w.tryMove(true); rep.GetMove().GetKeysTotal() != 60 {
			t.Errorf("what just fits: %v", rep)
		}
		// One unreachable store is tolerated, because the target Set still has a quorum.
		w.onPartState(func(r *seqpb.PartStateReply) error {
			if r.Store == follower {
				return errors.New("no way there")
			}
			return nil
		})
		if rep := w.tryMove(true); rep.GetMove().GetKeysTotal() != 60 {
			t.Errorf("with one store out of reach: %v", rep)
		}
	})
}

func TestMigrationAndItsSweepPauseWhileAFollowersDiskIsFull(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 3, "s2": 3}, nil, func(t *testing.T, w *multiSet) {
		w.owner("s1").fill(60)
		full := func(r *seqpb.PartStateReply) error { r.FreeBytes, r.ReserveBytes = 5<<20, 9<<20; return nil }
		leftovers := func() int {
			page, err := w.of["s1"].leader().group.Scan(disk.Filter{}, terms.Key{}, 100)
			testenv.Must(t, err)
			return len(page.Records)
		}
		// This start skips the check, like one that has had no time to count all keys.
		w.owner("s2")
		w.onPartState(full)
		rep, err := w.of["s1"].leader().leader.Decree(t.Context(), state.StartMove{From: "s1", To: "s2"})
		testenv.Must(t, err)
		id := uint64(rep.Move)
		time.Sleep(time.Minute)
		if s := w.status(id); s.Keys != 0 || !strings.Contains(s.Reason, "at least 16 keys need about 10 MB") {
			t.Fatalf("the migration has not paused: %v", s)
		}
		w.onPartState(nil)
		w.await(id, time.Minute, "done")
		w.onPartState(full)
		if time.Sleep(time.Minute); leftovers() != 60 {
			t.Fatalf("the sweep has not paused: %d records are left", leftovers())
		}
		w.onPartState(nil)
		testenv.Eventually(t, time.Minute, "the sweep continues", func() bool { return leftovers() == 0 })
	})
}

func TestMigrationRejectsTargetWithoutAllocSvr(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		w.needsOwners = true
		a := w.owner("s1")
		a.fill(5)
		if text := w.tryMove(false).GetRefusal().GetMessage(); !strings.Contains(text, `set "s2" has no AllocSvr`) {
			t.Errorf("refusal %q", text)
		}
		w.owner("s2")
		if rep := w.tryMove(true); rep.GetMove().GetKeysTotal() != 5 {
			t.Errorf("with an AllocSvr: %v", rep)
		}
	})
}

func (w *multiSet) onPartState(f func(*seqpb.PartStateReply) error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.partState = f
}

func (w *multiSet) tryMove(dry bool) *seqpb.SetMoveReply {
	w.t.Helper()
	rep, err := w.of["s1"].leader().admin.SetMove(w.t.Context(), &seqpb.SetMoveRequest{From: "s1", To: "s2", Ranges: []*seqpb.Range{uids(0, 599)}, DryRun: dry})
	if err != nil {
		w.t.Fatal(err)
	}
	return rep
}

func TestFreeDiskSpaceIsReportedOnlyForExistingDirectory(t *testing.T) {
	if free, err := format.Free(t.TempDir()); err != nil || free == 0 {
		t.Errorf("%d bytes free, %v", free, err)
	}
	if _, err := format.Free(t.TempDir() + "/missing"); err == nil {
		t.Error("a directory that is not there has room")
	}
}
