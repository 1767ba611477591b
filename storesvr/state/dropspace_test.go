package state_test

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	. "github.com/seqsvr/seqsvr/storesvr/state"
)

var trial = terms.Space{ID: 3, Name: "trial", Kind: terms.KindName}

// newDroppable returns a Set with the exact space trial, whose key has issued one number.
func newDroppable(t *testing.T) *oneOwner {
	w := newOneOwner(t)
	w.apply(SetVersion{Version: MaxVersion})
	w.apply(CreateSet{Name: "s2", Stores: []string{"s2:7110"}})
	w.apply(AddSpace{Space: terms.Space{Name: trial.Name, Kind: trial.Kind, Exact: true}})
	w.key = terms.Key{Space: trial.ID, Hi: 42, Lo: 1}
	w.must(Op{Kind: OpAlloc, Step: 1, ID: [16]byte{1}})
	return w
}

func (w *oneOwner) expectRefusal(c Command, want string) {
	w.t.Helper()
	if rep := w.Apply(w.Applied+1, c); rep.Refusal == OK || !strings.Contains(rep.Detail, want) {
		w.t.Errorf("%+v: %v %q, want a refusal with %q", c, rep.Refusal, rep.Detail, want)
	}
}

func restrictedTo(spaces string) PutUser {
	return PutUser{User: access.User{Name: "tenant", Role: access.Allocate, Space: spaces}}
}

var (
	trialMove    = StartMove{From: "s1", To: "s2", Ranges: []sets.Range{sets.Whole(trial)}}
	trialCutover = BeginCutover{Cutover: access.Cutover{ID: "c", Addr: "r:1", Pattern: "*", Names: trial.Name}, Key: "k"}
	anAdmin      = PutUser{User: access.User{Name: "root", Role: access.Admin}, Key: "k"}
)

func TestDropIsRefusedWhileAnythingElseNeedsTheSpace(t *testing.T) {
	ordinary := SetExact{Space: trial.Name, NowMS: 1}
	for want, before := range map[string][]Command{
		"make it exact first":       {ordinary},
		"may have reserved numbers": {ordinary, SetExact{Space: trial.Name, Exact: true, NowMS: 2}},
		"move 1 is migrating":       {trialMove},
		"has Snowflake workers":     {SetWorkers{Space: trial.Name, Workers: terms.Workers{To: 512}}},
		"part of a cutover":         {trialCutover},
		`"tenant" is restricted`:    {anAdmin, restrictedTo("conv,trial")},
	} {
		w := newDroppable(t)
		for _, c := range before {
			w.apply(c)
		}
		w.expectRefusal(DropSpace{Space: trial.Name}, want)
	}
	w := newDroppable(t)
	for space, want := range map[string]string{"uid": "default space", "conv": "ID generators", "nope": "no space"} {
		w.expectRefusal(DropSpace{Space: space}, want)
	}
	w.Ranges = sets.Without(w.Ranges, sets.Range{Space: trial.ID, Last: 7})
	w.expectRefusal(DropSpace{Space: trial.Name}, "other Sets have keys")
}

func TestClosedSetRepeatsADropDespiteItsOutdatedUsers(t *testing.T) {
	w := newDroppable(t)
	for _, c := range []Command{anAdmin, restrictedTo(trial.Name), Close{Reason: "stale"}, DropSpace{Space: trial.Name}} {
		w.apply(c)
	}
	if w.Owns(w.key) {
		t.Error("the space is not dropped")
	}
}

func TestDroppedSpaceIssuesNothingAndKeepsItsName(t *testing.T) {
	w := newDroppable(t)
	if rep := w.Apply(w.Applied+1, Sweep{Keys: []terms.Key{w.key}}); rep.Refusal != RefusedRange {
		t.Fatalf("the sweep of a live key: %v", rep.Refusal)
	}
	w.apply(DropSpace{Space: trial.Name})
	version := w.Published.Map.Version
	w.apply(DropSpace{Space: trial.Name})
	w.apply(Sweep{Keys: []terms.Key{w.key}})
	for _, op := range []Op{
		{Kind: OpAlloc, Step: 1, ID: [16]byte{2}}, {Kind: OpAdvanceExact, To: 9}, {Kind: OpAdvance, To: 9, Issued: true},
		{Kind: OpReserve, Step: 10}, {Kind: OpReleaseKey, Cur: 1},
	} {
		if res := w.do(1, op); res.Refusal != RefusedRange {
			t.Errorf("%+v: %v", op, res.Refusal)
		}
	}
	if _, stored := w.Keys.Get(w.key); stored || w.MaySpeak(w.key) || w.Published.Map.Version != version {
		t.Errorf("stored %t, readable %t, map version %d after %d",
			stored, w.MaySpeak(w.key), w.Published.Map.Version, version)
	}

	w.apply(anAdmin)
	for _, c := range []Command{
		AddSpace{Space: trial}, AddSpace{Space: terms.Space{Name: trial.Name, Kind: terms.KindUID}},
		SetExact{Space: trial.Name}, SetMaxJump{Space: trial.Name, Limit: 5},
		trialMove, trialCutover, restrictedTo(trial.Name),
	} {
		w.expectRefusal(c, "was dropped")
	}
	w.apply(StartMove{From: "s1", To: "s2"})
	if sets.OverlapAny(w.Directory.Moves[0].Ranges, sets.Whole(trial)) {
		t.Error("a move of everything includes the dropped space")
	}
	w.apply(AddSpace{Space: terms.Space{Name: "next", Kind: terms.KindName}})
	if id := w.Spaces()[3].ID; id != trial.ID+1 {
		t.Errorf("the next space has the ID %d", id)
	}
	if err := Check(w.State); err != nil {
		t.Error(err)
	}
}

func TestRestoreAddsASpaceThatIsAlreadyDropped(t *testing.T) {
	w := newDroppable(t)
	gone := AddSpace{Space: terms.Space{Name: "gone", Kind: terms.KindName, Dropped: true}}
	w.apply(gone)
	w.apply(gone)
	if got := w.Spaces()[3]; !got.Dropped || !got.Exact {
		t.Errorf("%+v", got)
	}
	gone.Space.Name = trial.Name
	w.expectRefusal(gone, "seqctl space drop")
}
