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

// replica is one store's state at the end of a run.
type replica struct {
	applied uint64
	meta    state.Meta
	records map[terms.Key]state.Record
	gaps    map[terms.Key][]state.Gap
}

// convergeTimeout is how long the replicas may take to apply the same entries.
const convergeTimeout = 15 * time.Second

// examine checks the stores after all owners have released their keys. Every replica must satisfy
// the invariants, the replicas of a Set must be equal, every key must belong to one Set, and no
// bound may be below an issued number.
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
		c.monitor.violation("nothing is founded")
		return
	}
	for i, r := range found {
		if want := d.Map.Owned(c.sets[i].name); !slices.Equal(sets.Normal(r.meta.Ranges), sets.Normal(want)) {
			c.monitor.violation("set %s owns %v, and by the directory %v", c.sets[i].name, r.meta.Ranges, want)
		}
	}
	c.compareIssued(found)
}

// examineSet checks that a Set's replicas are equal and returns their state, or nil if it cannot be
// read.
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

// replicaOf copies a store's state. It returns nil if the state cannot be read.
func (c *Cluster) replicaOf(id string, node *storesvr.Node) *replica {
	r := &replica{records: map[terms.Key]state.Record{}, gaps: map[terms.Key][]state.Gap{}}
	err := node.Inspect(func(applied uint64, st *state.State) {
		if err := state.Check(st); err != nil {
			c.monitor.violation("store %s: %v", id, err)
		}
		r.applied, r.meta = applied, st.Meta.Clone()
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

// compareIssued checks each key's durable bound against the numbers that the AllocSvrs issued.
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
		i := slices.IndexFunc(found, func(r *replica) bool { return sets.Has(r.meta.Ranges, k.Space, k.Position()) })
		if i < 0 {
			c.monitor.violationLocked("key %s belongs to no set", key)
			continue
		}
		m, most := &found[i].meta, found[i].meta.Untouched
		if rec, ok := found[i].records[k]; ok {
			most = m.MostIssued(rec)
		}
		if most < last {
			c.monitor.violationLocked("key %s: %d was issued, the durable bound is %d", key, last, most)
		}
	}
}

func parseKey(text string) (terms.Key, error) {
	name, rest, _ := strings.Cut(text, "/")
	for _, s := range append(terms.DefaultSpaces(), exactSpace) {
		if s.Name == name {
			return s.Parse(rest)
		}
	}
	return terms.Key{}, terms.ErrBadKey
}
