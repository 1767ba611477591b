package sets

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

func testDirectory(t testing.TB) *Directory {
	t.Helper()
	d := NewDirectory("s1", testSpaces)
	for _, name := range []string{"s3", "s2"} {
		if err := d.CreateSet(name, []string{name + ":1"}); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

func span(lo, last terms.Position) Range { return Range{Space: 1, Lo: lo, Last: last} }

// moveAll runs a migration to completion in chunks of at most n positions.
func moveAll(t testing.TB, d *Directory, id MoveID, n uint64) {
	t.Helper()
	for {
		m, _ := d.Move(id)
		if m.Over() {
			return
		}
		r := m.Left()[0]
		r.Last = min(r.Last, r.Lo+terms.Position(n-1))
		p := m.Part + 1
		for _, err := range []error{d.OpenPart(id, p, r), d.CommitPart(id, p, 1, 2, 100), d.EndPart(id, p, 9), d.Check()} {
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestRangeMigratedInChunksEndsUpAsOneMapEntry(t *testing.T) {
	d := testDirectory(t)
	before := d.Map
	id, err := d.StartMove("s1", "s2", []Range{span(100, 199), span(300, 349)}, testSpaces, 1)
	if err != nil {
		t.Fatal(err)
	}
	moveAll(t, d, id, 30)
	want := []Range{span(100, 199), span(300, 349)}
	if got := d.Map.Owned("s2"); !slices.Equal(got, want) {
		t.Errorf("s2 owns %v", got)
	}
	if m, _ := d.Move(id); m.State != MoveDone || m.Parts != 6 || m.Keys != 6 || m.Checksum != 12 || m.EndedMS != 9 || m.Left() != nil || !slices.Equal(m.Moved(), want) {
		t.Errorf("the move is %+v", m)
	}
	if d.Map.Version != before.Version+6 {
		t.Errorf("version %d after 6 parts from %d", d.Map.Version, before.Version)
	}
	back, err := d.StartMove("s2", "s1", nil, testSpaces, 1)
	if err != nil {
		t.Fatal(err)
	}
	moveAll(t, d, back, 1000)
	if !slices.Equal(d.Map.Entries, before.Entries) {
		t.Errorf("there and back the map is %v, was %v", d.Map.Entries, before.Entries)
	}
	if d.EndedThrough() != back {
		t.Errorf("ended through %d", d.EndedThrough())
	}
}

// idOfSpace matches a range that identifies its space by ID instead of by name.
var idOfSpace = regexp.MustCompile(`(^|[^:\w])\d+:\d+-`)

func TestDirectoryRejectsInvalidChanges(t *testing.T) {
	d := testDirectory(t)
	id, err := d.StartMove("s1", "s2", []Range{span(0, 99)}, testSpaces, 1)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.OpenPart(id, 1, span(0, 9)); err != nil {
		t.Fatal(err)
	}
	start := func(from, to string, r ...Range) error {
		_, err := d.StartMove(from, to, r, testSpaces, 1)
		return err
	}
	owner := testDirectory(t)
	owner.Home = "s3"
	other := testDirectory(t)
	beside, err := other.StartMove("s1", "s2", []Range{span(0, 99)}, testSpaces, 1)
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		err  error
		want string
	}{
		"a move to itself":            {start("s1", "s1", span(500, 501)), `to itself`},
		"an unknown source":           {start("sx", "s1"), `no set "sx"`},
		"an unknown target":           {start("s1", "sx"), `no set "sx"`},
		"an overlapping move":         {start("s1", "s3", span(99, 120)), `under way`},
		"a move of nothing":           {start("s2", "s1"), `owns nothing`},
		"a range of another set":      {start("s2", "s1", span(500, 501)), `not wholly owned by set "s2"`},
		"a range outside its space":   {start("s1", "s2", span(9000, 10_000)), `reaches outside space`},
		"an unknown space":            {start("s1", "s2", Range{Space: 7}), `unknown space`},
		"an empty range":              {start("s1", "s2", span(7, 6)), `is empty`},
		"a range named twice":         {start("s1", "s2", span(500, 600), span(600, 700)), `name every position once`},
		"a name that is taken":        {d.CreateSet("s2", []string{"other:1"}), `already, with other stores`},
		"no name":                     {d.CreateSet("", []string{"x:1"}), `set name ""`},
		"a set without stores":        {d.CreateSet("s9", nil), `none given`},
		"a store named twice":         {d.UpdateSet("s2", []string{"x:1", "x:1"}, ""), `"x:1" is named twice`},
		"retiring the directory":      {d.RetireSet("s1"), `has the directory`},
		"retiring a target":           {d.RetireSet("s2"), `is under way`},
		"retiring an owner":           {owner.RetireSet("s1"), `move everything away first`},
		"a part beside its move":      {other.OpenPart(beside, 1, span(700, 701)), `must begin where`},
		"retiring what is not there":  {d.RetireSet("sx"), `no set "sx"`},
		"an unknown move":             {d.CommitPart(9, 1, 0, 0, 0), `no move 9`},
		"a part not at hand":          {d.CommitPart(id, 2, 0, 0, 0), `not the current part`},
		"a second open part":          {d.OpenPart(id, 2, span(10, 19)), `before the current part has ended`},
		"the end of an open part":     {d.EndPart(id, 1, 1), `the current part is 1`},
		"an abort of a part not open": {d.AbortPart(id, 2, "r"), `not the current part`},
	} {
		if tt.err == nil || !strings.Contains(tt.err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", name, tt.err, tt.want)
		}
		if text := Text(tt.err, testSpaces); idOfSpace.MatchString(text) && name != "an unknown space" {
			t.Errorf("%s: an operator is told of a space by its id: %s", name, text)
		}
	}
	if want := testDirectory(t); !reflect.DeepEqual(d.Published, want.Published) {
		t.Errorf("refusals changed the map to %+v", d.Published)
	}
}

func TestMigrationChunkCannotBeBothCommittedAndAborted(t *testing.T) {
	open := func() (*Directory, MoveID) {
		d := testDirectory(t)
		id, _ := d.StartMove("s1", "s2", []Range{span(0, 99)}, testSpaces, 1)
		if err := d.OpenPart(id, 1, span(0, 9)); err != nil {
			t.Fatal(err)
		}
		return d, id
	}
	d, id := open()
	if err := d.AbortPart(id, 1, "r"); err != nil || d.Verdict(id, 1) != VerdictAborted {
		t.Fatal(err, d.Verdict(id, 1))
	}
	if err := d.CommitPart(id, 1, 0, 0, 0); err == nil {
		t.Error("an aborted part is committed")
	}
	if err := d.EndPart(id, 1, 1); err != nil {
		t.Fatal(err)
	}
	if err := d.CommitPart(id, 1, 0, 0, 0); err == nil {
		t.Error("an aborted part is committed after its end")
	}
	if v := d.Verdict(id, 1); v != VerdictAborted {
		t.Errorf("of a part that was aborted and has ended the verdict is %v", v)
	}
	if err := d.OpenPart(id, 1, span(0, 9)); err == nil {
		t.Error("a part number is used twice")
	}
	d, id = open()
	if err := d.CommitPart(id, 1, 0, 0, 0); err != nil || d.Verdict(id, 1) != VerdictCommitted {
		t.Fatal(err, d.Verdict(id, 1))
	}
	if err := d.AbortPart(id, 1, "r"); err == nil {
		t.Error("a committed part is aborted")
	}
	if err := d.AbortMove(id, "r", 5); err != nil || d.Verdict(id, 1) != VerdictCommitted {
		t.Error(err, d.Verdict(id, 1))
	}
	if err := d.EndPart(id, 1, 6); err != nil {
		t.Fatal(err)
	}
	if v := d.Verdict(id, 1); v != VerdictOver {
		t.Errorf("of a part that was committed and has ended the verdict is %v", v)
	}
	if m, _ := d.Move(id); m.State != MoveAborted || !slices.Equal(m.Moved(), []Range{span(0, 9)}) || !slices.Equal(d.Map.Owned("s2"), m.Moved()) {
		t.Errorf("what was committed did not stay moved: %+v", m)
	}
	d, id = open()
	if err := d.AbortMove(id, "r", 5); err != nil || d.Verdict(id, 1) != VerdictAborted {
		t.Error(err, d.Verdict(id, 1))
	}
}

func TestSetNeverWaitsForOutcomeOfFinishedMigrationStep(t *testing.T) {
	d := testDirectory(t)
	start := func() MoveID {
		id, err := d.StartMove("s1", "s2", []Range{span(0, 99)}, testSpaces, 1)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	want := func(id MoveID, p Part, v Verdict) {
		t.Helper()
		if got := d.Verdict(id, p); got != v {
			t.Errorf("move %d, part %d: %v, want %v", id, p, got, v)
		}
	}
	id := start()
	want(id, 1, VerdictOpen)
	for p := Part(1); p <= 2; p++ {
		for _, err := range []error{d.OpenPart(id, p, span(0, 9)), d.AbortPart(id, p, "r"), d.EndPart(id, p, 1)} {
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	want(id, 1, VerdictOver)
	want(id, 2, VerdictAborted)
	want(id, 3, VerdictOpen)
	if err := d.AbortMove(id, "r", 1); err != nil {
		t.Fatal(err)
	}
	want(id, 2, VerdictAborted)
	for range EndedMax {
		if err := d.AbortMove(start(), "r", 1); err != nil {
			t.Fatal(err)
		}
	}
	if _, listed := d.Move(id); listed {
		t.Fatal("the move is remembered")
	}
	want(id, 1, VerdictOver)
	want(id, 2, VerdictOver)
	want(d.LastMove+1, 1, VerdictOpen)
	want(0, 1, VerdictOpen)
	want(id, 0, VerdictOpen)
}

func TestConcurrentMigrationsAreLimited(t *testing.T) {
	d := testDirectory(t)
	for i := range RunningMax {
		if _, err := d.StartMove("s1", "s2", []Range{span(terms.Position(i)*10, terms.Position(i)*10+5)}, testSpaces, 1); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := d.StartMove("s1", "s2", []Range{span(9000, 9001)}, testSpaces, 1); err == nil || !strings.Contains(err.Error(), "too many moves") {
		t.Error(err)
	}
	for id := MoveID(2); id <= RunningMax; id++ {
		if err := d.AbortMove(id, "r", 1); err != nil {
			t.Fatal(err)
		}
	}
	for {
		id, err := d.StartMove("s1", "s2", []Range{span(9000, 9001)}, testSpaces, 1)
		if err != nil {
			if !strings.Contains(err.Error(), "too many moves") || d.LastMove != SpanMax {
				t.Errorf("after move %d: %v", d.LastMove, err)
			}
			break
		}
		if err := d.AbortMove(id, "r", 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Check(); err != nil {
		t.Error(err)
	}
}

// checkRandomChanges applies random changes to a directory and checks its invariants after each
// one.
func checkRandomChanges(t *rapid.T) {
	d := NewDirectory("s1", testSpaces)
	names := []string{"s1", "s2", "s3"}
	for range rapid.IntRange(0, 40).Draw(t, "changes") {
		before := d.Clone()
		id := MoveID(rapid.IntRange(1, 4).Draw(t, "move"))
		m, _ := d.Move(id)
		p := m.Part + Part(rapid.IntRange(0, 1).Draw(t, "next"))
		from, to := rapid.SampledFrom(names).Draw(t, "from"), rapid.SampledFrom(names).Draw(t, "to")
		lo := terms.Position(rapid.Uint64Range(0, 9999).Draw(t, "lo"))
		r := span(lo, min(9999, lo+terms.Position(rapid.Uint64Range(0, 3000).Draw(t, "len"))))
		if left := m.Left(); len(left) > 0 && rapid.Bool().Draw(t, "fits") {
			r = left[0]
			r.Last = min(r.Last, r.Lo+500)
		}
		var err error
		switch rapid.IntRange(0, 8).Draw(t, "what") {
		case 0:
			err = d.CreateSet(to, []string{"x:1"})
		case 1:
			err = d.UpdateSet(to, []string{from}, "")
		case 2:
			err = d.RetireSet(to)
		case 3:
			_, err = d.StartMove(from, to, []Range{r}, testSpaces, 1)
		case 4:
			err = d.OpenPart(id, p, r)
		case 5:
			err = d.CommitPart(id, m.Part, 3, 4, rapid.Uint32().Draw(t, "us"))
		case 6:
			err = d.AbortPart(id, p, "r")
		case 7:
			err = d.EndPart(id, m.Part, 2)
		case 8:
			err = d.AbortMove(id, "r", 2)
		}
		if err != nil && !reflect.DeepEqual(before, d) {
			t.Fatalf("refused with %v, but changed", err)
		}
		if err := d.Check(); err != nil {
			t.Fatal(err)
		}
		if err := d.Map.Validate(testSpaces); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDirectoryInvariantsHoldUnderRandomChanges(t *testing.T) {
	property.Check(t, func(t *rapid.T) { checkRandomChanges(t) })
}

func TestMigrationPauseHistogramDoesNotUnderestimateP99(t *testing.T) {
	var f Frozen
	for us := uint32(1); us <= 100_000; us += 10 {
		f.observe(us)
	}
	if got := f.P99MS(); got < 99 || got > 149 || f.MaxMS() < 99.9 {
		t.Errorf("p99 %v ms, max %v ms of 0 to 100 ms", got, f.MaxMS())
	}
}

func TestOnlyTheLatestRecoveryOfASetPublishesItsAddresses(t *testing.T) {
	d := NewDirectory("s1", terms.DefaultSpaces())
	for _, step := range []struct{ addr, recovery, want string }{
		{"a:1", "", "a:1"}, {"b:1", "2~x", "b:1"}, {"a:1", "", "b:1"}, {"c:1", "1~x", "b:1"}, {"d:1", "2~x", "d:1"}, {"e:1", "3~y", "e:1"},
	} {
		err := d.UpdateSet("s1", []string{step.addr}, step.recovery)
		if info, _ := d.Info("s1"); info.Stores[0] != step.want || (err == nil) != (step.addr == step.want) {
			t.Fatalf("%+v: got %+v, %v", step, info, err)
		}
	}
}
