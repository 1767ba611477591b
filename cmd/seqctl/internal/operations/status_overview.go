package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/node/answers"
)

// setsInOrder returns the Sets in the order in which people expect them. JSON keeps its alphabetical order.
func setsInOrder(all []answers.Set) []answers.Set {
	return slices.SortedFunc(slices.Values(all), func(x, y answers.Set) int { return brief.CompareNames(x.Name, y.Name) })
}

// printProblems prints problems that have the same advice together, if there are more than a few.
func printProblems(a *app.App, problems []health.Problem) {
	type advice struct {
		kind         health.Kind
		bad          bool
		why, command string
	}
	adviceOf := func(p health.Problem) advice { return advice{p.Kind, p.Bad, p.Why, p.Command} }
	alike := map[advice][]health.Problem{}
	for _, p := range problems {
		alike[adviceOf(p)] = append(alike[adviceOf(p)], p)
	}
	for _, p := range problems {
		group := alike[adviceOf(p)]
		if len(group) > brief.Few {
			if p != group[0] {
				continue
			}
			p.What += fmt.Sprintf(", and %d more like this, which -o json lists", len(group)-1)
		}
		printProblem(a, p)
	}
}

// printOverview prints what the Sets have in common, and then one line for each Set.
func printOverview(a *app.App, all []answers.Set, problems []health.Problem) {
	fmt.Fprintf(&a.Out, "\n%d Sets; seqctl status --set NAME shows one in full\n", len(all))
	var facts []health.Named
	for i := range all {
		if !noneAnswers(&all[i]) {
			facts = append(facts, health.Named{Set: all[i].Name, Facts: all[i].Facts})
		}
	}
	for _, line := range health.Common(facts) {
		printFact(a, line)
	}
	t := app.NewTable("SET", "STATE", ">STORES", ">ALLOCSVRS", ">TOLERATES", ">KEYS", ">RATE/S", ">?STORED", "OWNS")
	for i := range all {
		s := &all[i]
		state := stateOf(s, problems)
		row := []any{s.Name, a.BadIf(state != healthOK, state)}
		t.Row(append(append(row, figuresOf(a, s)...), cmp.Or(brief.Ranges(s.Ranges), "nothing"))...)
	}
	fmt.Fprintln(&a.Out)
	a.PrintTable(t)
}

// stateOf names the Set's most severe problem by its kind.
func stateOf(s *answers.Set, problems []health.Problem) string {
	if noneAnswers(s) {
		return unreachable
	}
	first := slices.IndexFunc(problems, func(p health.Problem) bool { return p.Set == s.Name })
	if first < 0 {
		return healthOK
	}
	return strings.ReplaceAll(string(problems[first].Kind), "_", " ")
}

// figuresOf returns the cells from STORES to STORED.
func figuresOf(a *app.App, s *answers.Set) []any {
	if noneAnswers(s) {
		return []any{"-", "-", "-", "-", "-", ""}
	}
	var storesUp, allocsUp int
	for i := range s.Stores {
		if !s.Stores[i].Unreachable {
			storesUp++
		}
	}
	stores := a.BadIf(storesUp < len(s.Stores), fmt.Sprintf("%d/%d", storesUp, len(s.Stores)))
	if s.Said.Leader() == nil { // Only a leader knows the rest.
		return []any{stores, "-", "-", "-", "-", ""}
	}
	var keys uint64
	var rate float64
	for i, n := range s.Allocs {
		keys, rate = keys+n.Keys, rate+n.Rate
		if n.State != health.Silent && !s.Said.Expired(s.Said.Allocs[i]) {
			allocsUp++
		}
	}
	known := len(s.Allocs) + len(s.Lost)
	allocs := a.BadIf(allocsUp < known, fmt.Sprintf("%d/%d", allocsUp, known))
	stored := ""
	if s.Facts.StoredKeys != nil {
		stored = fmt.Sprint(*s.Facts.StoredKeys)
	}
	return []any{stores, allocs, *cmp.Or(s.Facts.ToleratedFailures, new(0)), keys, fmt.Sprintf("%.1f", rate), stored}
}
