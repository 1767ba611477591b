package storesvr

import (
	"context"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// A Set that replaces a lost one has no record of the chunk whose commit the directory announces.
func TestASetConfirmsAForgottenCommitOnlyIfItIsOpenAndHasTheRanges(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 1, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		before := metaOf(t, w.of["s1"].leader()).Published
		w.owner("s1")
		w.owner("s2")
		id := w.move("s1", "s2", uids(0, 255))
		w.await(id, time.Minute, "done")
		after, second := metaOf(t, w.of["s1"].leader()).Published, w.of["s2"].leader()

		expect := func(p sets.Published, refusal state.Refusal, detail string) {
			t.Helper()
			unknown := sets.MoveID(id + 1)
			for _, c := range []state.Command{
				state.Activate{Move: unknown, Part: 1, Published: p}, state.Drop{Move: unknown, Part: 1, Published: p},
			} {
				rep, err := second.moves.Command(t.Context(), &seqpb.SetCommandRequest{
					ClusterId: metaOf(t, second).Genesis.ClusterID, Set: "s2", Command: codec.EncodeCommand(nil, c),
				})
				testenv.Must(t, err)
				outcome, err := codec.DecodeReply(rep.Outcome)
				testenv.Must(t, err)
				if outcome.Refusal != refusal || !strings.Contains(outcome.Detail, detail) {
					t.Errorf("%T: %v (%q), want %v (%q)", c, outcome.Refusal, outcome.Detail, refusal, detail)
				}
			}
		}
		expect(after, state.OK, "")
		expect(before, state.RefusedOldPart, "its ranges differ")
		propose(t, second, state.Close{Reason: "lost"})
		expect(after, state.RefusedOldPart, "once it is recovered")
	})
}

// A Set that replaces a lost one takes its ranges from this answer, so it must include the last migrated chunk.
func TestANewSetTakesNoRangesFromAStaleFollowerOfTheDirectory(t *testing.T) {
	var stale string
	onlyStale := func(c *Config) {
		if c.Set == "s2" && stale != "" {
			c.Directory = []string{setNodeAddr("s1", stale)}
		}
	}
	simulateSets(t, map[string]int{"s1": 3, "s2": 1}, onlyStale, func(t *testing.T, w *multiSet) {
		first, second := w.of["s1"], w.of["s2"]
		w.owner("s1")
		w.owner("s2")
		follower, _ := first.followers()
		first.setCut(follower, true)
		w.await(w.move("s1", "s2", uids(0, 255)), time.Minute, "done")
		second.kill("n1")
		stale = follower
		restarted := second.start("n1")

		ask := func() (sets.Published, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, p, err := restarted.moves.AwaitDirectory(ctx, zap.NewNop())
			return p, err
		}
		if p, err := ask(); err == nil && len(p.Map.Owned("s2")) == 0 {
			t.Fatalf("the answer predates the migration: %v", p.Map)
		}
		first.setCut(follower, false)
		if p, err := ask(); err != nil || len(p.Map.Owned("s2")) != 1 {
			t.Errorf("with the follower back, the answer is %v, %v", p.Map, err)
		}
	})
}
