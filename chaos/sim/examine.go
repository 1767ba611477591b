package sim

import (
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

type replica struct {
	applied uint64
	meta    state.Meta
	records map[terms.Key]state.Record
	gaps    map[terms.Key][]state.Gap
}

// convergeTimeout is how long the replicas may take to apply the same entries.
const convergeTimeout = 15 * time.Second

// examine checks the stores' final state after all AllocSvrs have stopped:
//   - Every replica satisfies the state invariants.
//   - The replicas of a Set are equal.
//   - Every key belongs to one Set.
//   - No issued number is above its key's stored upper bound.
//   - No counter has jumped by a restore margin in a Set that has stayed open.
func (c *Cluster) examine() {
	var found []*replica
	for _, set := range c.sets {
		r := c.examineSet(set)
		if r == nil {
			return
		}
		found = append(found, r)
	}
	d := found[0].meta.Directory
	if d == nil {
		c.monitor.violation("nothing is bootstrapped")
		return
	}
	for i, r := range found {
		if want := d.Map.Owned(c.sets[i].name); !slices.Equal(sets.Normal(r.meta.Ranges), sets.Normal(want)) {
			c.monitor.violation("set %s owns %v, and by the directory %v", c.sets[i].name, r.meta.Ranges, want)
		}
	}
	c.compareIssued(found)
	for i, r := range found {
		c.expectNoJumps(c.sets[i], r)
	}
}

// expectNoJumps checks that the disasters of other Sets have not advanced the counters of a Set that was never
// restored. The history's checker cannot, because it allows each margin for every key.
func (c *Cluster) expectNoJumps(set *simSet, r *replica) {
	c.mu.Lock()
	restored := set.restored
	c.mu.Unlock()
	if restored {
		return
	}
	if r.meta.Margins > 0 {
		c.monitor.violation("set %s has lost nothing, but has added a margin of %d", set.name, r.meta.Margins)
	}
	if r.meta.Untouched > 0 { // It has received keys from a restored Set, with their gaps.
		return
	}
	for k, gaps := range r.gaps {
		if slices.ContainsFunc(gaps, func(g state.Gap) bool { return g.Cause == state.CauseRestore }) {
			c.monitor.violation("set %s has lost nothing, but key %v has jumped: %v", set.name, k, gaps)
		}
	}
}

func (c *Cluster) examineSet(set *simSet) *replica {
	var replicas map[string]*replica
	for end := time.Now().Add(convergeTimeout); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		replicas = map[string]*replica{}
		for _, id := range c.members(set) {
			if node := c.stores[id].node; node != nil {
				if replicas[id] = c.replicaOf(id, node); replicas[id] == nil {
					return nil
				}
			}
		}
		if converged(replicas) {
			break
		}
	}
	var first *replica
	for _, id := range c.members(set) {
		r := replicas[id]
		switch {
		case r == nil:
		case first == nil:
			first = r
		case r.applied != first.applied:
			c.monitor.violation("store %s has applied %d entries, another %d, long after the last", id, r.applied, first.applied)
		case !reflect.DeepEqual(r, first):
			c.monitor.violation("store %s differs from another at entry %d", id, r.applied)
		}
	}
	return first
}

func converged(rs map[string]*replica) bool {
	applied := map[uint64]bool{}
	for _, r := range rs {
		applied[r.applied] = true
	}
	return len(applied) == 1
}

func (c *Cluster) replicaOf(id string, node *storesvr.Node) *replica {
	r := &replica{records: map[terms.Key]state.Record{}, gaps: map[terms.Key][]state.Gap{}}
	err := node.Inspect(func(applied uint64, st *state.State) {
		if err := state.Check(st); err != nil {
			c.monitor.violation("store %s: %v", id, err)
		}
		age, oldest := time.Duration(st.Requests.AgeMS)*time.Millisecond, time.Since(c.begun)*11/10
		if age > oldest {
			c.monitor.violation("store %s: request IDs expire early: they have aged by %v in %v", id, age, time.Since(c.begun))
		}
		r.applied, r.meta = applied, st.Meta.Clone()
		// These maps are nil or empty, depending on whether they came from a snapshot.
		if len(r.meta.Switched) == 0 {
			r.meta.Switched = nil
		}
		if len(r.meta.Recovery.Ancestors) == 0 {
			r.meta.Recovery.Ancestors = nil
		}
		if len(r.meta.Users.Logouts) == 0 {
			r.meta.Users.Logouts = nil
		}
		each, ok := st.Keys.(interface {
			Each(func(terms.Key, state.Record) bool)
		})
		if !ok {
			c.monitor.violation("store %s: its keys cannot be listed", id)
			return
		}
		each.Each(func(k terms.Key, rec state.Record) bool {
			r.records[k] = rec
			if g := st.Keys.Gaps(k); len(g) > 0 {
				r.gaps[k] = g
			}
			return true
		})
	})
	if err != nil {
		c.monitor.violation("store %s: %v", id, err)
		return nil
	}
	return r
}

// compareIssued verifies that no AllocSvr issued a number above the upper bound that the stores
// hold for its key.
func (c *Cluster) compareIssued(found []*replica) {
	c.monitor.mu.Lock()
	defer c.monitor.mu.Unlock()
	for key, spans := range c.monitor.issued {
		last := terms.Seq(spans[len(spans)-1].last)
		k, err := parseKey(key)
		if err != nil {
			c.monitor.violationLocked("%v", err)
			continue
		}
		if terms.IsDropped(found[0].meta.Spaces(), k.Space) { // It will issue no more numbers, so it needs no bound.
			continue
		}
		i := slices.IndexFunc(found, func(r *replica) bool { return sets.Has(r.meta.Ranges, k.Space, k.Position()) })
		if i < 0 {
			c.monitor.violationLocked("key %s belongs to no set", key)
			continue
		}
		m, most := &found[i].meta, found[i].meta.UntouchedIn(k.Space)
		if rec, ok := found[i].records[k]; ok {
			rec, _ = m.Granted(k, rec, nil)
			most = m.MostIssuedIn(k.Space, rec)
		}
		if most < last {
			c.monitor.violationLocked("key %s: %d was issued, the durable bound is %d", key, last, most)
		}
	}
}

func parseKey(text string) (terms.Key, error) {
	name, rest, _ := strings.Cut(text, "/")
	if s, ok := terms.SpaceNamed(append(terms.DefaultSpaces(), exactSpace), name); ok {
		return s.Parse(rest)
	}
	return terms.Key{}, terms.ErrBadKey
}
