package state_test

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	. "github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// oneOwner is a Set with one section and one key. Session 1 owns the section; session 2 owns nothing.
type oneOwner struct {
	*State
	t   *testing.T
	key terms.Key
}

func newOneOwner(t *testing.T) *oneOwner {
	w := &oneOwner{New(NewMapKeys()), t, terms.Key{Space: 1, Hi: 42}}
	w.apply(Genesis{Cluster: "c", ClusterID: "id", Set: "s1", Sections: 1, Spaces: terms.DefaultSpaces()}.OwningAll())
	w.apply(Register{Node: "a1", Addr: "a1:7100"})
	w.apply(Register{Node: "a2", Addr: "a2:7100"})
	w.apply(Assign{Assignments: []Assignment{{To: 1}}})
	return w
}

func (w *oneOwner) apply(c Command) Reply {
	w.t.Helper()
	c, err := codec.DecodeCommand(codec.EncodeCommand(nil, c))
	if err != nil {
		w.t.Fatal(err)
	}
	rep := w.Apply(w.Applied+1, c)
	if rep.Refusal != OK {
		w.t.Fatalf("%+v: %v", c, rep.Refusal)
	}
	return rep
}

func (w *oneOwner) setExact(exact bool) {
	w.t.Helper()
	w.apply(SetExact{Space: terms.DefaultSpace, Exact: exact, NowMS: int64(w.Applied)})
}

func (w *oneOwner) do(session terms.SessionID, op Op) OpResult {
	w.t.Helper()
	if op.Key = w.key; op.Kind != OpAlloc && op.Kind != OpAdvanceExact {
		op.Epoch = 1
	}
	batch := Batch{Session: session, Incarnation: 1, Seq: terms.BatchSeq(w.Applied), Ops: []Op{op}}
	rep := w.apply(Round{NowMS: int64(w.Applied), Batches: []Batch{batch}}).Batches[0]
	if rep.Refusal != OK {
		return OpResult{Refusal: rep.Refusal}
	}
	return rep.Results[0]
}

func (w *oneOwner) must(op Op) {
	w.t.Helper()
	if res := w.do(1, op); res.Refusal != OK {
		w.t.Fatalf("%+v: %v", op, res.Refusal)
	}
}

func (w *oneOwner) expect(session terms.SessionID, op Op, want OpResult) {
	w.t.Helper()
	if got := w.do(session, op); got != want {
		w.t.Fatalf("got %+v, want %+v", got, want)
	}
	if err := Check(w.State); err != nil {
		w.t.Fatal(err)
	}
}

func allocOp(id byte, n terms.Seq) Op { return Op{Kind: OpAlloc, ID: [16]byte{id}, Step: n} }

func TestExactModeAllocatesForAnyNodeAndDeduplicatesRetries(t *testing.T) {
	w := newOneOwner(t)
	w.setExact(true)
	w.expect(2, allocOp(1, 3), OpResult{Bound: 3})
	w.expect(1, allocOp(2, 1), OpResult{Floor: 3, Bound: 4})
	w.expect(1, allocOp(1, 3), OpResult{Bound: 3, Replayed: true})
	w.expect(1, allocOp(1, 2), OpResult{Bound: 3, Refusal: RefusedCount})
	w.expect(1, allocOp(3, 0), OpResult{Refusal: RefusedInvalid})
	w.key.Hi++
	w.expect(1, allocOp(1, 1), OpResult{Bound: 1}) // the same request ID on another key is a new request

	w.apply(Expire{Session: 1, Incarnation: 1})
	w.expect(2, allocOp(4, 1), OpResult{Floor: 1, Bound: 2})
}

func TestExactModeAllocationFailsWhileKeyHasReservedRange(t *testing.T) {
	w := newOneOwner(t)
	w.expect(2, allocOp(1, 1), OpResult{Refusal: RefusedKind})
	w.must(Op{Kind: OpReserve, Step: 100})

	w.setExact(true)
	w.expect(2, allocOp(1, 1), OpResult{Refusal: RefusedHeld})
	w.expect(1, Op{Kind: OpReserve, Cur: 5, Step: 100}, OpResult{Refusal: RefusedKind, SectionEpoch: 1})
	w.must(Op{Kind: OpReleaseKey, Cur: 5})
	w.expect(2, allocOp(1, 1), OpResult{Floor: 5, Bound: 6})
	w.must(Op{Kind: OpReleaseKey, Cur: 5})

	w.setExact(false)
	w.expect(2, allocOp(1, 1), OpResult{Floor: 5, Bound: 6, Replayed: true})
	w.expect(2, allocOp(2, 1), OpResult{Refusal: RefusedKind})
	w.expect(1, Op{Kind: OpReserve, Step: 10}, OpResult{Floor: 6, Bound: 16, SectionEpoch: 1})
}

func TestExactModeSkipsNumbersReservedByCrashedNode(t *testing.T) {
	w := newOneOwner(t)
	w.must(Op{Kind: OpReserve, Step: 100})
	w.setExact(true)
	w.apply(Expire{Session: 1, Incarnation: 1})
	first := w.do(2, allocOp(1, 1))
	if first.Bound != 101 || first.GapFrom != 1 || first.GapTo != 100 {
		t.Fatalf("%+v", first)
	}
	w.expect(2, allocOp(2, 1), OpResult{Floor: 101, Bound: 102})
	first.Replayed = true
	w.expect(2, allocOp(1, 1), first)
}

func TestExactModeStopsAtMaximumSequenceNumber(t *testing.T) {
	w := newOneOwner(t)
	w.setExact(true)
	w.must(Op{Kind: OpAdvanceExact, To: terms.MaxSeq - 1, Issued: true})
	w.expect(2, allocOp(1, 2), OpResult{Refusal: RefusedExhausted})
	w.expect(2, allocOp(1, 1), OpResult{Floor: terms.MaxSeq - 1, Bound: terms.MaxSeq})
}

func TestRoutingMapAndUserListVersionsKeepIncreasingAfterRollback(t *testing.T) {
	withUser := func() *oneOwner {
		w := newOneOwner(t)
		w.apply(SetVersion{Version: RoundVersion})
		w.apply(PutUser{User: access.User{Name: "root", Role: access.Admin}, Key: "key"})
		return w
	}
	lost, stale := withUser(), withUser()
	lost.setExact(true)
	lost.apply(PutUser{User: access.User{Name: "ops", Role: access.Admin}})

	stale.apply(Close{Reason: "rolled back"})
	stale.apply(Reopen{Margin: 1})
	switchedWhileClosed := withUser()
	switchedWhileClosed.apply(Close{Reason: "rolled back"})
	switchedWhileClosed.setExact(true)
	if got, held := switchedWhileClosed.Published.Map.Version, lost.Published.Map.Version; got <= held {
		t.Errorf("a closed Set published version %d, and clients hold version %d", got, held)
	}
	if got, held := stale.Published.Map.Version, lost.Published.Map.Version; got <= held {
		t.Errorf("Set map version %d does not replace version %d, which clients hold", got, held)
	}
	if got, held := stale.Users.Version, lost.Users.Version; got <= held {
		t.Errorf("user list version %d does not replace version %d, which nodes hold", got, held)
	}
}

// allocAt allocates for the given request IDs in one round, and returns the last result.
func (w *oneOwner) allocAt(round Round, ids ...[16]byte) OpResult {
	w.t.Helper()
	batch := Batch{Session: 1, Incarnation: 1, Seq: terms.BatchSeq(w.Applied)}
	for _, id := range ids {
		batch.Ops = append(batch.Ops, Op{Kind: OpAlloc, Key: w.key, Step: 1, ID: id})
	}
	round.Batches = []Batch{batch}
	return w.apply(round).Batches[0].Results[len(ids)-1]
}

func newExactOwner(t *testing.T) *oneOwner {
	w := newOneOwner(t)
	w.apply(SetVersion{Version: AgeVersion})
	w.setExact(true)
	return w
}

// applicationIDs returns enough IDs to fill several chunks, which are dropped whole.
func applicationIDs() (ids [][16]byte) {
	for i := range 3000 {
		ids = append(ids, [16]byte{1, byte(i), byte(i >> 8)})
	}
	return ids
}

func TestRequestIDsAgeOnTheLeadersMonotonicClockOnly(t *testing.T) {
	const minute = 60_000
	w, ids := newExactOwner(t), applicationIDs()
	w.allocAt(Round{NowMS: minute, AgeMS: 1}, ids...)
	for i := range int64(100) { // leaders whose wall clocks are an hour apart take turns
		if res := w.allocAt(Round{NowMS: minute + i%2*60*minute, AgeMS: 2 + i}, ids[0]); !res.Replayed {
			t.Fatalf("after %d rounds: %+v", i, res)
		}
	}
	if res := w.allocAt(Round{NowMS: minute, AgeMS: 21 * minute}, ids[0]); res.Replayed {
		t.Errorf("after the window: %+v", res)
	}
}

func TestGeneratedRequestIDsDoNotPushOutTheApplications(t *testing.T) {
	w, ids := newExactOwner(t), applicationIDs()
	round := Round{NowMS: 1, AgeMS: 1, RequestsMax: 4096, GeneratedMax: 1024}
	w.allocAt(round, ids...)
	source, generated := terms.NewIDSource(), make([][16]byte, 4000)
	for range 3 {
		for i := range generated {
			generated[i] = source.Next()
		}
		w.allocAt(round, generated...)
	}
	if !w.allocAt(round, ids[0]).Replayed || !w.allocAt(round, generated[3999]).Replayed {
		t.Error("a retry got a second number")
	}
	if w.Requests.Len() != len(ids) || w.Generated.Len() > 2048 {
		t.Errorf("%d IDs of the application and %d generated ones are kept", w.Requests.Len(), w.Generated.Len())
	}
}
