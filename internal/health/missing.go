package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

// This file finds the keys that the directory assigns to a Set, but that no Set holds. Unlike the
// other checks, that takes the status of all Sets.

// RangesMissing is the kind of problem of keys that no Set holds.
const RangesMissing Kind = "ranges_missing"

// RangesBySet maps the name of a Set, or sets.Unassigned, to ranges of the form SPACE:LO-HI.
type RangesBySet map[string][]string

// FindMissing returns the assigned ranges that no Set holds. Their keys are not served, although each Set may find
// itself healthy: a Set that was bootstrapped again on empty disks does not know that it should own anything.
//
// A range counts as held wherever it is, and also during a migration, because the assignment may be older than the
// Sets' reports. A Set that is closed or has no leader is left out, since it has a problem already.
func FindMissing(assigned RangesBySet, all []Set, moves []*seqpb.MoveStatus) RangesBySet {
	var accounted, dropped []string
	for _, set := range all {
		accounted, dropped = append(accounted, set.Ranges...), append(dropped, set.DroppedSpaces...)
	}
	for _, move := range moves {
		accounted = append(accounted, move.Ranges...)
	}
	held := bySpace(accounted)
	missing := RangesBySet{}
	for name, texts := range assigned {
		serving := func(set Set) bool { return set.Name == name && set.Leader() != nil && set.Closed == "" }
		if name != sets.Unassigned && !slices.ContainsFunc(all, serving) {
			continue
		}
		owed := bySpace(texts)
		for _, space := range slices.Sorted(maps.Keys(owed)) {
			if slices.Contains(dropped, space) {
				continue
			}
			rest := sets.Without(owed[space], held[space]...)
			for _, r := range rest {
				missing[name] = append(missing[name], space+":"+r.Text())
			}
		}
	}
	return missing
}

// ConfirmedMissing returns what two calls of FindMissing, each on a new status, agree on. The Sets answer at different moments, so
// keys that have just moved can seem to be nowhere once.
func ConfirmedMissing(first, second RangesBySet) RangesBySet {
	confirmed := RangesBySet{}
	for set, ranges := range second {
		if slices.Equal(ranges, first[set]) {
			confirmed[set] = ranges
		}
	}
	return confirmed
}

// bySpace parses ranges of the form SPACE:LO-HI, and merges those that adjoin.
func bySpace(texts []string) map[string][]sets.Range {
	ranges := map[string][]sets.Range{}
	for _, text := range texts {
		space, bounds, _ := strings.Cut(text, ":")
		if r, err := sets.ParseRange(0, bounds); err == nil {
			ranges[space] = append(ranges[space], r)
		}
	}
	for space, list := range ranges {
		ranges[space] = sets.Normal(list)
	}
	return ranges
}

// MissingProblems describes the result of FindMissing.
func MissingProblems(missing RangesBySet) (problems []Problem) {
	for _, name := range slices.SortedFunc(maps.Keys(missing), brief.CompareNames) {
		keys := brief.Ranges(missing[name])
		p := Problem{
			Kind: RangesMissing, Bad: true, Set: name, Command: "seqctl set list",
			What: fmt.Sprintf("Set %s lacks keys that the directory assigns to it: %s", name, keys),
			Why: "They are not served. Its stores have started on empty or stale data. " +
				"Start them with their latest data, or " + status.StaleRangesRemedy + ".",
		}
		if name == sets.Unassigned {
			p.What = "No Set owns " + keys
			p.Why = "These keys are not served. Recover the first Set, as in " + status.SeveralSetsRunbook + "."
		}
		problems = append(problems, p)
	}
	return problems
}
