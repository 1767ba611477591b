package sections

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestPauseBetweenReleasesIsShortWithoutCallers(t *testing.T) {
	table := &Table{sections: make([]Section, 4), taken: newTaken(4)}
	table.cfg.Count = &Counters{}
	for i := range table.sections {
		table.sections[i].t, table.sections[i].no = table, terms.Section(i)
	}
	k := &manager{t: table}
	const took = 10 * time.Millisecond
	for _, step := range []struct {
		name            string
		ordinary, exact uint64
		took, want      time.Duration
	}{
		{"a call in an ordinary space", 1, 0, took, restShare * took},
		{"no call", 0, 0, took, idleRestShare * took},
		{"a call in an exact space", 0, 1, took, restShare * took},
		{"no call and a slow release", 0, 0, time.Minute, restMax},
		{"a call and a slow release", 1, 0, time.Minute, restMax},
	} {
		table.taken.add(arena.Token{}, 3, step.ordinary)
		table.cfg.Count.Exact.Add(step.exact)
		if got := k.restAfter(step.took); got != step.want {
			t.Errorf("after %s: the pause is %v, want %v", step.name, got, step.want)
		}
	}
}
