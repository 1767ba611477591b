package sets

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

var testSpaces = []terms.Space{
	{ID: 1, Name: "uid", Kind: terms.KindUID, MaxUID: 9999},
	{ID: 2, Name: "conv", Kind: terms.KindName},
}

func TestRangeTextRoundTrips(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		edge := rapid.SampledFrom([]uint64{0, 1, math.MaxUint64 - 1, math.MaxUint64})
		pos := rapid.OneOf(rapid.Uint64(), edge)
		a, b := pos.Draw(t, "a"), pos.Draw(t, "b")
		r := Range{Space: 3, Lo: terms.Position(min(a, b)), Last: terms.Position(max(a, b))}
		got, err := ParseRange(3, r.Text())
		if err != nil || got != r {
			t.Fatalf("%+v as %q reads back as %+v, %v", r, r.Text(), got, err)
		}
	})
}

func TestParseRangeRejectsInvalidText(t *testing.T) {
	for _, text := range []string{"", "-", "5", "a-b", "-5-7", "7-5", "5-5", "0-0", "0-18446744073709551617", "18446744073709551616-", "1-2-3", " 1-2", "+1-2"} {
		if r, err := ParseRange(1, text); !errors.Is(err, ErrBadRange) {
			t.Errorf("%q: got %v, %v, want ErrBadRange", text, r, err)
		}
	}
}

func TestRangeTextHasExclusiveUpperBound(t *testing.T) {
	for text, want := range map[string]Range{
		"0-1000":                 {Space: 1, Lo: 0, Last: 999},
		"5-6":                    {Space: 1, Lo: 5, Last: 5},
		"5-":                     {Space: 1, Lo: 5, Last: math.MaxUint64},
		"0-18446744073709551615": {Space: 1, Lo: 0, Last: math.MaxUint64 - 1},
		"0-18446744073709551616": {Space: 1, Lo: 0, Last: math.MaxUint64},
	} {
		if got, err := ParseRange(1, text); err != nil || got != want {
			t.Errorf("%q: got %+v, %v, want %+v", text, got, err, want)
		}
	}
}

func TestSingleSetMapOwnsAllPositions(t *testing.T) {
	m := Single("s1", testSpaces)
	if err := m.Validate(testSpaces); err != nil {
		t.Fatal(err)
	}
	for _, p := range []terms.Position{0, 1, 9999} {
		if s, ok := m.Lookup(1, p); !ok || s != "s1" {
			t.Errorf("uid %d: %q, %v", p, s, ok)
		}
	}
	if _, ok := m.Lookup(1, 10000); ok {
		t.Error("a position past the space's end has an owner")
	}
	if s, ok := m.Lookup(2, math.MaxUint64); !ok || s != "s1" {
		t.Errorf("the last name position: %q, %v", s, ok)
	}
	if _, ok := m.Lookup(3, 0); ok {
		t.Error("an unknown space has an owner")
	}
}

var namesWhole = Entry{Range: Whole(testSpaces[1]), Set: "a"}

func uids(lo, last terms.Position, set string) Entry {
	return Entry{Space: 1, Lo: lo, Last: last, Set: set}
}

func TestMapValidationErrorIdentifiesInvalidEntries(t *testing.T) {
	sets := []string{"a", "b"}
	for name, c := range map[string]struct {
		m    Map
		want string
	}{
		"overlap": {
			Map{Sets: sets, Entries: []Entry{uids(0, 500, "a"), uids(500, 9999, "b"), namesWhole}},
			"uid:0-501=a and uid:500-10000=b overlap",
		},
		"uncovered range": {
			Map{Sets: sets, Entries: []Entry{uids(0, 499, "a"), uids(600, 9999, "b"), namesWhole}},
			"uid:500-600 between uid:0-500=a and uid:600-10000=b belongs to no set",
		},
		"uncovered range at the start": {
			Map{Sets: sets, Entries: []Entry{uids(1, 4, "a"), uids(5, 9999, "b"), namesWhole}},
			"uid:0-1 between the start of the space and uid:1-5=a belongs to no set",
		},
		"uncovered range at the end": {
			Map{Sets: sets, Entries: []Entry{uids(0, 4, "a"), uids(5, 9998, "b"), namesWhole}},
			"uid:9999-10000 between uid:5-9999=b and the end of the space belongs to no set",
		},
		"a whole space left out": {
			Map{Sets: sets, Entries: []Entry{uids(0, 9999, "a")}},
			"conv:0-18446744073709551616 between the start of the space and the end of the space belongs to no set",
		},
		"unknown set":       {Map{Sets: sets, Entries: []Entry{uids(0, 9999, "c"), namesWhole}}, "uid:0-10000=c names an unknown set"},
		"outside the space": {Map{Sets: sets, Entries: []Entry{uids(0, 10000, "a"), namesWhole}}, `uid:0-10001 reaches outside space "uid", which is uid:0-10000`},
		"unknown space":     {Map{Sets: sets, Entries: []Entry{uids(0, 9999, "a"), namesWhole, {Space: 7, Set: "a"}}}, "7:0-1 belongs to an unknown space"},
		"unsorted entries":  {Map{Sets: sets, Entries: []Entry{uids(500, 9999, "b"), uids(0, 499, "a"), namesWhole}}, "not sorted: uid:500-10000=b before uid:0-500=a"},
		"unsorted sets":     {Map{Sets: []string{"b", "a"}, Entries: []Entry{uids(0, 9999, "a"), namesWhole}}, `not sorted: "b" before "a"`},
		"a set twice":       {Map{Sets: []string{"a", "a"}, Entries: []Entry{uids(0, 9999, "a"), namesWhole}}, `set "a" is listed twice`},
		"an unnamed set":    {Map{Sets: []string{"", "a"}, Entries: []Entry{uids(0, 9999, "a"), namesWhole}}, "empty name"},
		"a reversed range":  {Map{Sets: sets, Entries: []Entry{uids(9, 3, "a"), namesWhole}}, "ends at 3 before it starts at 9"},
	} {
		if err := c.m.Validate(testSpaces); err == nil || !strings.Contains(Text(err, testSpaces), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
	m := Map{Sets: sets, Entries: []Entry{uids(0, 499, "a"), uids(500, 599, Unassigned), uids(600, 9999, "b"), namesWhole}}
	if err := m.Validate(testSpaces); err != nil {
		t.Fatalf("a declared unassigned range: %v", err)
	}
	if s, ok := m.Lookup(1, 550); ok {
		t.Fatalf("an unassigned position has owner %q", s)
	}
}

// This test compares Assemble and Lookup with a linear scan of each Set's ranges.
func TestLookupMatchesLinearScan(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		cuts := rapid.SliceOfNDistinct(rapid.Uint64Range(1, 9999), 0, 8, rapid.ID[uint64]).Draw(t, "cuts")
		cuts = append(cuts, 0, 10000)
		slices.Sort(cuts)
		owned := map[string][]Range{"a": nil, "b": nil, "c": {Whole(testSpaces[1])}}
		for i := 1; i < len(cuts); i++ {
			set := rapid.SampledFrom([]string{"a", "b", "c", Unassigned}).Draw(t, "set")
			if set != Unassigned {
				owned[set] = append(owned[set], Range{Space: 1, Lo: terms.Position(cuts[i-1]), Last: terms.Position(cuts[i] - 1)})
			}
		}
		m, err := Assemble(4, owned, testSpaces)
		if err != nil {
			t.Fatal(err)
		}
		if m.Version != 4 {
			t.Fatalf("version %d", m.Version)
		}
		for range 20 {
			space := terms.SpaceID(rapid.IntRange(1, 2).Draw(t, "space"))
			p := terms.Position(rapid.Uint64Range(0, 10001).Draw(t, "position"))
			want := ""
			for set, ranges := range owned {
				for _, r := range ranges {
					if r.Contains(space, p) {
						want = set
					}
				}
			}
			if got, ok := m.Lookup(space, p); got != want || ok != (want != "") {
				t.Fatalf("%d/%d: got %q, want %q", space, p, got, want)
			}
		}
		for set := range owned {
			for _, r := range m.Owned(set) {
				if s, _ := m.Lookup(r.Space, r.Lo); s != set {
					t.Fatalf("Owned(%q) has %v, which Lookup gives to %q", set, r, s)
				}
			}
		}
	})
}

func TestBuildingMapFailsIfTwoSetsOwnSameRange(t *testing.T) {
	_, err := Assemble(1, map[string][]Range{
		"a": {{Space: 1, Lo: 0, Last: 600}},
		"b": {{Space: 1, Lo: 600, Last: 9999}},
	}, testSpaces)
	if err == nil || !strings.Contains(err.Error(), "overlap") {
		t.Fatalf("got %v", err)
	}
}

func FuzzParseRange(f *testing.F) {
	f.Add("0-1000")
	f.Add("5-18446744073709551616")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseRange(1, text)
		if err != nil {
			return
		}
		if r.Lo > r.Last {
			t.Fatalf("%q reads as an empty range %+v", text, r)
		}
		if again, err := ParseRange(1, r.Text()); err != nil || again != r {
			t.Fatalf("%q: %+v reads back as %+v, %v", text, r, again, err)
		}
	})
}
