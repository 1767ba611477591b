package storesvr

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

const (
	// idlePeriod is long enough to expire any request ID that it counts against.
	idlePeriod = requestlog.RetentionMax + time.Minute
	// manyIDs fill several chunks, of which the newest is never dropped.
	manyIDs = 3 * requestlog.ChunkEntries
)

// ownIDs returns n allocations on a uid, with IDs of the application.
func ownIDs(key uint64, n int) []state.Op {
	ops := make([]state.Op, n)
	for i := range ops {
		ops[i] = state.Op{Kind: state.OpAlloc, Key: uid(key), Step: 1}
		binary.BigEndian.PutUint64(ops[i].ID[8:], uint64(i+1))
	}
	return ops
}

// generatedIDs is like ownIDs for a client that has no IDs of its own.
func generatedIDs(key uint64, n int) []state.Op {
	ops, source := ownIDs(key, n), terms.NewIDSource()
	for i := range ops {
		ops[i].ID = source.Next()
	}
	return ops
}

// outcomes counts the results of allocations.
type outcomes struct{ issued, replayed, evicted int }

func (a *alloc) requireOutcomes(t *testing.T, ops []state.Op, want outcomes) {
	t.Helper()
	var got outcomes
	for batch := range slices.Chunk(ops, requestlog.ChunkEntries) {
		rep, err := a.execute(batch...)
		if err != nil {
			t.Fatal(err)
		}
		for _, res := range rep.Results {
			switch {
			case res.Replayed:
				got.replayed++
			case res.Refusal == state.OK:
				got.issued++
			case res.Refusal == state.RefusedEvicted:
				got.evicted++
			}
		}
	}
	if got != want {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

func (g *group) mustPropose(c state.Command) {
	g.t.Helper()
	if rep, err := g.leader().group.Propose(g.t.Context(), c); err != nil || rep.Refusal != state.OK {
		g.t.Fatalf("%+v: %v, %v", c, rep.Refusal, err)
	}
}

// inTwoExactSets runs a test with the uid space exact. Set s1 has the uids below 1000, and s2 the next
// thousand. Each keeps at most the given number of the applications' IDs.
func inTwoExactSets(t *testing.T, capacity int, play func(t *testing.T, w *multiSet, a1, a2 *alloc)) {
	t.Helper()
	simulateSets(t, map[string]int{"s1": 1, "s2": 1}, func(c *Config) { c.RequestIDs = capacity }, func(t *testing.T, w *multiSet) {
		a1, a2 := w.owner("s1"), w.owner("s2")
		w.of["s1"].settlesAtVersion(state.MaxVersion, "at the start")
		w.await(w.move("s1", "s2", uids(1000, 1999)), time.Minute, "done")
		w.of["s1"].mustPropose(state.SetExact{Space: "uid", Exact: true, NowMS: time.Now().UnixMilli()})
		time.Sleep(time.Second)
		play(t, w, a1, a2)
	})
}

func TestRequestIDsSurviveMigrationToAnIdleSet(t *testing.T) {
	for name, earlier := range map[string]int{"never used": 0, "used long ago": 1} {
		t.Run(name, func(t *testing.T) {
			inTwoExactSets(t, 4*manyIDs, func(t *testing.T, w *multiSet, a1, a2 *alloc) {
				a2.requireOutcomes(t, ownIDs(1000, earlier), outcomes{issued: earlier})
				time.Sleep(idlePeriod)
				ops := slices.Concat(ownIDs(1, manyIDs), generatedIDs(1, manyIDs))
				a1.requireOutcomes(t, ops, outcomes{issued: len(ops)})
				w.await(w.move("s1", "s2", uids(0, 999)), time.Minute, "done")
				a2.requireOutcomes(t, ops, outcomes{replayed: len(ops)})

				time.Sleep(requestlog.RetentionMax - time.Minute)
				a2.requireOutcomes(t, ops, outcomes{replayed: len(ops)})
				time.Sleep(2 * time.Minute)
				a2.requireOutcomes(t, ops[:1], outcomes{issued: 1})
			})
		})
	}
}

func TestMigratedGeneratedIDsDoNotPushOutTheApplications(t *testing.T) {
	inTwoExactSets(t, 2*manyIDs, func(t *testing.T, w *multiSet, a1, a2 *alloc) {
		own, generated := ownIDs(1000, manyIDs), generatedIDs(1, 2*manyIDs)
		a2.requireOutcomes(t, own, outcomes{issued: len(own)})
		a1.requireOutcomes(t, generated, outcomes{issued: len(generated)})
		w.await(w.move("s1", "s2", uids(0, 999)), time.Minute, "done")
		a2.requireOutcomes(t, own, outcomes{replayed: len(own)})
		a2.requireOutcomes(t, generated[len(generated)-1:], outcomes{replayed: 1})
		a2.requireOutcomes(t, generated[:1], outcomes{evicted: 1}) // s2 has less room for them
	})
}

func TestMigrationTellsTheTargetSetWhatTheSourceHasEvicted(t *testing.T) {
	inTwoExactSets(t, requestlog.ChunkEntries, func(t *testing.T, w *multiSet, a1, a2 *alloc) {
		paused := generatedIDs(1, 1)
		ops := slices.Concat(paused, ownIDs(500, manyIDs), generatedIDs(500, manyIDs))
		a1.requireOutcomes(t, ops, outcomes{issued: len(ops)})
		w.await(w.move("s1", "s2", uids(0, 99)), time.Minute, "done")
		a2.requireOutcomes(t, paused, outcomes{evicted: 1})
		if m := metaOf(t, w.of["s2"].leader()); m.Requests.Retention(time.Now()) > time.Minute {
			t.Errorf("the effective window is %v", m.Requests.Retention(time.Now()))
		}
	})
}

func TestRequestIDsLastTheirWindowAcrossRestartsAndElections(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		g.settlesAtVersion(state.MaxVersion, "at the start")
		g.mustPropose(state.SetExact{Space: "uid", Exact: true, NowMS: time.Now().UnixMilli()})
		ops := ownIDs(1, manyIDs)
		a.requireOutcomes(t, ops, outcomes{issued: len(ops)})
		for range 3 {
			time.Sleep(requestlog.RetentionMax/3 - 10*time.Second)
			a.requireOutcomes(t, ops, outcomes{replayed: len(ops)})
			id := g.leader().cfg.ID
			g.kill(id)
			g.start(id)
			<-a.done // The stream ends a moment after its leader.
			a.ensureSession(t)
			a.requireOutcomes(t, ops, outcomes{replayed: len(ops)})
		}
		time.Sleep(time.Minute)
		a.requireOutcomes(t, ops[:1], outcomes{issued: 1})
	})
}
