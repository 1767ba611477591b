package httpapi

import (
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/node/answers"
)

func (o *overview) assessHealth(s *answers.Console, missing health.RangesBySet) {
	if o.leases == nil {
		o.leases = map[string]time.Time{}
	}
	now := time.Now()
	for i := range s.Sets {
		set := &s.Sets[i]
		set.Served = o.served(set, now) && len(missing[set.Name]) == 0
	}
	known, moves := answers.ReportsOf(s)
	s.Problems = []string{}
	s.Advice = slices.Insert(health.Problems(known, moves, now), 0, health.MissingProblems(missing)...)
	for _, p := range s.Advice {
		s.Problems = append(s.Problems, p.What)
	}
}

// served reports whether every section has an owner with a valid lease. If the Set has no
// leader to ask, it relies on the last lease expiry time that a leader reported.
func (o *overview) served(set *answers.ConsoleSet, now time.Time) bool {
	if set.Said.Leader() == nil {
		return now.Before(o.leases[set.Name])
	}
	served := set.Unowned == 0 && len(set.Allocs) > 0 && set.Said.Closed == ""
	for _, n := range set.Allocs {
		served = served && (n.Sections == 0 || n.LeaseMS > 0)
		if end := now.Add(time.Duration(n.LeaseMS) * time.Millisecond); end.After(o.leases[set.Name]) {
			o.leases[set.Name] = end
		}
	}
	return served
}
