package recovery

import (
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

var (
	oneSpace = terms.DefaultSpaces()[:1]
	chunk    = sets.Range{Space: oneSpace[0].ID, Last: 99}
)

// metaOf returns a Set's state under a map that gives the chunk to its owner, and all other keys to s1.
func metaOf(t *testing.T, set string, version uint64, owner string) *state.Meta {
	owned := map[string][]sets.Range{"s1": sets.Without(sets.WholeSpaces(oneSpace), chunk), "s2": nil, "s3": nil}
	owned[owner] = sets.With(owned[owner], chunk)
	assigned, err := sets.Assemble(version, owned, oneSpace)
	testenv.Must(t, err)
	m := &state.Meta{Published: sets.Published{Map: assigned}, Ranges: owned[set]}
	m.Genesis.Set, m.Genesis.Spaces = set, oneSpace
	if set == "s1" {
		m.Directory = &sets.Directory{Published: m.Published}
	}
	return m
}

func TestACommitThatOneSurvivorKnowsIsOwedToTheOther(t *testing.T) {
	sealed, importing := metaOf(t, "s2", 5, "s2"), metaOf(t, "s3", 5, "s2")
	sealed.Out = state.Outgoings{2: {Move: 2, Part: 1, Range: chunk, To: "s3", Phase: state.OutSealed}}
	importing.In = state.Incomings{2: {Move: 2, Part: 1, Range: chunk, From: "s2", Phase: state.InImporting}}
	for name, c := range map[string]struct {
		source, target   *state.Meta
		owner            string
		drops, activates int
	}{
		"neither knows":    {sealed, importing, "s2", 0, 0},
		"the source knows": {metaOf(t, "s2", 6, "s3"), importing, "s3", 0, 1},
		"the target knows": {sealed, metaOf(t, "s3", 6, "s3"), "s3", 1, 0},
	} {
		for _, version := range []uint64{3, 3 + 2*versionJump} {
			o, err := Reconcile(metaOf(t, "s1", version, "s1"), []*state.Meta{c.source, c.target}, nil)
			testenv.Must(t, err)
			if o == nil {
				t.Fatalf("%s, version %d: the migration went unnoticed", name, version)
			}
			if !slices.Equal(o.Meta.Published.Map.Owned(c.owner), []sets.Range{chunk}) || sets.OverlapAny(o.Meta.Ranges, chunk) {
				t.Errorf("%s: the map is %v", name, o.Meta.Published.Map)
			}
			if len(o.Pending["s2"]) != c.drops || len(o.Pending["s3"]) != c.activates {
				t.Errorf("%s: pending are %v", name, o.Pending)
			}
		}
	}
}

func TestReconcileRefusesASetThatHasLostDataToo(t *testing.T) {
	_, err := Reconcile(metaOf(t, "s1", 3, "s1"), []*state.Meta{metaOf(t, "s2", 5, "s2"), metaOf(t, "s3", 6, "s3")}, nil)
	if err == nil || !strings.Contains(err.Error(), "Set s2 differ") {
		t.Errorf("two Sets own the chunk, and the result is %v", err)
	}
}

func TestReconcileWaitsForASilentSetThatMayHaveReceivedKeys(t *testing.T) {
	sealed := metaOf(t, "s2", 3, "s2")
	sealed.Out = state.Outgoings{2: {Move: 2, Part: 1, Range: chunk, To: "s4", Phase: state.OutSealed}}
	for name, c := range map[string]struct {
		own       *state.Meta
		survivors []*state.Meta
		silent    string
	}{
		"a bystander's map shows it": {metaOf(t, "s1", 3, "s1"), []*state.Meta{metaOf(t, "s2", 6, "s3")}, "s3"},
		"after an earlier recovery":  {metaOf(t, "s1", 2*versionJump, "s1"), []*state.Meta{metaOf(t, "s2", 6, "s3")}, "s3"},
		"nothing shows a migration":  {metaOf(t, "s1", 3, "s3"), []*state.Meta{metaOf(t, "s2", 6, "s3")}, "s3"},
		"no Set answers":             {metaOf(t, "s1", 3, "s1"), nil, "s2, s3"},
		"only a chunk names it":      {metaOf(t, "s1", 3, "s2"), []*state.Meta{sealed, metaOf(t, "s3", 3, "s2")}, "s4"},
	} {
		if _, err := Reconcile(c.own, c.survivors, nil); err == nil || !strings.Contains(err.Error(), "Set "+c.silent) {
			t.Errorf("%s: the result is %v", name, err)
		}
	}
	if o, err := Reconcile(metaOf(t, "s1", 3, "s3"), []*state.Meta{metaOf(t, "s2", 6, "s3")}, []string{"s3"}); o != nil || err != nil {
		t.Errorf("no keys have moved, and the result is %v, %v", o, err)
	}
}

func TestFirstSetDoesNotWaitForASetThatIsLostToo(t *testing.T) {
	own := metaOf(t, "s1", 3, "s1")
	o, err := Reconcile(own, []*state.Meta{metaOf(t, "s2", 6, "s3")}, []string{"s3"})
	if err != nil || o == nil || sets.OverlapAny(o.Meta.Ranges, chunk) {
		t.Errorf("%+v, %v", o, err)
	}
}

func TestFurtherSetTakesItsKeysFromAnOpenDirectory(t *testing.T) {
	closed := metaOf(t, "s1", 6, "s3")
	closed.Closed = "it was rolled back"
	sealed := state.Outgoings{2: {Move: 2, Part: 1, Range: chunk, To: "s3", Phase: state.OutSealed}}
	gone := state.Outgoings{2: {Move: 2, Part: 1, To: "s3", Phase: state.OutGone}}
	const unchanged, refused, owns, ownsNothing = "unchanged", "refused", "owns the chunk", "owns nothing"
	for name, c := range map[string]struct {
		owner string
		out   state.Outgoings
		other *state.Meta
		want  string
	}{
		"nothing has moved":                {"s2", nil, metaOf(t, "s1", 6, "s2"), unchanged},
		"it has gained keys":               {"s3", nil, metaOf(t, "s1", 6, "s2"), owns},
		"it has given keys away":           {"s2", nil, metaOf(t, "s1", 6, "s3"), ownsNothing},
		"its sealed chunk is committed":    {"s2", sealed, metaOf(t, "s1", 6, "s3"), ownsNothing},
		"its sealed chunk is not":          {"s2", sealed, metaOf(t, "s1", 5, "s2"), owns},
		"only a bystander agrees":          {"s2", nil, metaOf(t, "s3", 6, "s2"), refused},
		"only a bystander disagrees":       {"s2", nil, metaOf(t, "s3", 6, "s3"), refused},
		"further chunks may have followed": {"s2", gone, metaOf(t, "s1", 6, "s3"), ownsNothing},
		"the directory was rolled back":    {"s2", nil, metaOf(t, "s1", 4, "s3"), refused},
		"the directory is closed":          {"s2", nil, closed, refused},
	} {
		own := metaOf(t, "s2", 5, c.owner)
		own.Out = c.out
		o, err := Reconcile(own, []*state.Meta{c.other}, []string{"s1"})
		got := ownsNothing
		switch {
		case err != nil:
			got = refused
		case o == nil:
			got = unchanged
		case Migrating(o.Meta):
			got = "migrating"
		case sets.CoverAll(o.Meta.Ranges, chunk):
			got = owns
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s: %v", name, got, c.want, err)
		}
	}
}

func TestDirectorysDataShowsWhetherItsMigrationsHaveEnded(t *testing.T) {
	for moveState, want := range map[sets.MoveState]bool{sets.MoveRunning: true, sets.MoveAborting: true, sets.MoveDone: false, sets.MoveAborted: false} {
		m := &state.Meta{
			Directory: &sets.Directory{LastMove: 1, Moves: []sets.Move{{ID: 1, State: moveState}}},
			Out:       state.Outgoings{1: {Move: 1, Part: 1, Phase: state.OutGone}},
		}
		if got := Migrating(m); got != want {
			t.Errorf("%s: migrating is %v", moveState, got)
		}
	}
}
