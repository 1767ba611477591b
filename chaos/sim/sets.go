package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

type simSet struct {
	name string
	// The machines field lists the hosts that can run a store. The allocs field lists those that
	// can run an AllocSvr.
	machines, allocs []string
	// The stores field lists the Raft group's current members. The slice is never modified in
	// place.
	stores []string
	// The listed field has the machines that the settings of other nodes name when those start.
	listed []string
	// restored is set once the operator has reopened or recovered the Set. Cluster.mu guards it.
	restored bool
}

// These are the names of the first two Sets. The first stores the directory of key ranges, and
// initially owns all keys.
const (
	home = "home"
	away = "away"
)

// newSet names a Set's machines: s1, a1, ... in the first Set, t1, b1, ... in the second, and
// set3-s1, set3-a1, ... from the third on.
func newSet(i int, opt Options) *simSet {
	var name, store, alloc string
	switch i {
	case 0:
		name, store, alloc = home, "s", "a"
	case 1:
		name, store, alloc = away, "t", "b"
	default:
		name = fmt.Sprintf("set%d", i+1)
		store, alloc = name+"-s", name+"-a"
	}
	set := &simSet{name: name}
	for n := range opt.Stores + opt.SpareStores {
		set.machines = append(set.machines, fmt.Sprintf("%s%d", store, n+1))
	}
	set.stores, set.listed = set.machines[:opt.Stores:opt.Stores], set.machines
	for n := range opt.Allocs + opt.Spares {
		set.allocs = append(set.allocs, fmt.Sprintf("%s%d", alloc, n+1))
	}
	return set
}

func rpcAddrs(ids []string) (addrs []string) {
	for _, id := range ids {
		addrs = append(addrs, rpcAddr(id))
	}
	return addrs
}

func (c *Cluster) setNamed(name string) *simSet {
	for _, set := range c.sets {
		if set.name == name {
			return set
		}
	}
	return nil
}

func (c *Cluster) setOf(host string) *simSet {
	if h := c.stores[host]; h != nil {
		return h.set
	}
	return c.allocs[host].set
}

func (c *Cluster) configureMultiSet(cfg *storesvr.Config, h *storeHost) {
	if h.set != c.sets[0] {
		cfg.Directory = rpcAddrs(c.sets[0].listed)
	}
	cfg.PartKeys, cfg.FreezeTimeout = c.opt.PartKeys, c.opt.FreezeTimeout
}

func (c *Cluster) registerSets() {
	for _, set := range c.sets[1:] {
		known := c.operateAt(c.sets[0], nil, func(ctx context.Context, leader network.Conn) bool {
			list, err := network.Call(ctx, leader, "SetList", seqpb.SetAdmin.SetList, &seqpb.SetListRequest{})
			listed := slices.ContainsFunc(list.GetSets(), func(s *seqpb.SetSummary) bool { return s.Name == set.name })
			if err == nil && !listed {
				_, _ = network.Call(ctx, leader, "SetCreate", seqpb.SetAdmin.SetCreate, &seqpb.SetCreateRequest{Name: set.name, Stores: rpcAddrs(c.members(set))})
			}
			return listed
		})
		if !known {
			c.monitor.violation("set %s was not made known to the directory", set.name)
		}
	}
}

// injectMigrate migrates a range to the other Set. If the range is picked again, it migrates back.
func injectMigrate(x *nemesis) bool {
	slice, abort := x.r.Below(len(x.c.slices())), time.Duration(0)
	if x.r.Chance(0.2) {
		abort = x.r.Between(time.Millisecond, time.Second)
	}
	r := x.c.slices()[slice]
	if !x.quiet([]string{r.String()}) {
		return false
	}
	from, to, ranges := x.c.planMigration(r)
	if len(ranges) == 0 {
		return false
	}
	return x.during(history.Fault{Name: "migrate", Node: from}, []string{r.String()}, func() {
		x.c.migrate(from, to, ranges, abort, x.stop)
	})
}

func (c *Cluster) slices() []sets.Range {
	spaces := terms.DefaultSpaces()
	if c.opt.ExactKeys > 0 {
		spaces = append(spaces, exactSpace)
	}
	var out []sets.Range
	for _, space := range spaces {
		mid := terms.Position(1 << 63)
		if space.Kind == terms.KindUID {
			mid = terms.Position(uidOf(c.opt.UIDs / 2))
		}
		low, high := sets.Whole(space), sets.Whole(space)
		low.Last, high.Lo = mid-1, mid
		out = append(out, low, high)
	}
	return out
}

// planMigration plans to move a key range from the Set that owns its first key to the other Set.
// The plan omits any keys that the source Set does not own.
func (c *Cluster) planMigration(slice sets.Range) (from, to string, ranges []sets.Range) {
	d := c.directory()
	if d == nil {
		return "", "", nil
	}
	m := &d.Directory.Map
	from, _ = m.Lookup(slice.Space, slice.Lo)
	to = map[string]string{home: away, away: home}[from]
	rest := sets.Without([]sets.Range{slice}, m.Owned(from)...)
	ranges = sets.Without([]sets.Range{slice}, rest...)
	return from, to, ranges
}

// migrate starts a migration as an operator would, and waits until it ends or stop is closed. If
// abort is positive, the migration is aborted after that time.
func (c *Cluster) migrate(from, to string, ranges []sets.Range, abort time.Duration, stop <-chan struct{}) {
	q := &seqpb.SetMoveRequest{From: from, To: to}
	for _, r := range ranges {
		q.Ranges = append(q.Ranges, r.Message())
	}
	begun := time.Now()
	c.operateAt(c.sets[0], stop, func(ctx context.Context, leader network.Conn) bool {
		_, _ = network.Call(ctx, leader, "SetMove", seqpb.SetAdmin.SetMove, q)
		// Check the directory, because the migration may have started even if the reply was lost.
		return c.moveOf(ranges[0]) != 0
	})
	for id := c.moveOf(ranges[0]); id != 0 && c.moveOf(ranges[0]) == id; {
		if notify.Closed(stop) {
			return
		}
		time.Sleep(20 * time.Millisecond)
		if abort > 0 && time.Since(begun) > abort {
			abort = 0
			c.operateAt(c.sets[0], stop, func(ctx context.Context, leader network.Conn) bool {
				_, err := network.Call(ctx, leader, "SetAbort", seqpb.SetAdmin.SetAbort, &seqpb.SetAbortRequest{Id: uint64(id)})
				return err == nil
			})
		}
	}
}

func (c *Cluster) moveOf(r sets.Range) sets.MoveID {
	d := c.directory()
	if d == nil {
		return 0
	}
	for i := range d.Directory.Moves {
		if m := &d.Directory.Moves[i]; !m.Over() && sets.OverlapAny(m.Ranges, r) {
			return m.ID
		}
	}
	return 0
}

func (c *Cluster) moved() (moves, parts int) {
	if d := c.directory(); d != nil {
		for i := range d.Directory.Moves {
			m := &d.Directory.Moves[i]
			parts += int(m.Parts)
			if m.State == sets.MoveDone {
				moves++
			}
		}
	}
	return moves, parts
}

// injectPartitionSets cuts the network between the stores of the two Sets, which stalls any
// migration in progress.
func injectPartitionSets(x *nemesis) bool {
	d, dir := x.r.Between(500*time.Millisecond, 6*time.Second), x.r.Below(directions)
	if !x.quiet([]string{"between sets"}) {
		return false
	}
	end := x.begin(history.Fault{Name: "partition-sets"}, "between sets")
	for _, id := range x.c.sets[0].machines {
		x.c.cutOff(id, x.c.sets[1].machines, dir)
	}
	x.later(d, func() {
		eachLink(x.c.net.Heal, x.c.sets[0].machines, x.c.sets[1].machines)
		end()
	})
	return true
}

func (c *Cluster) directory() (d *state.Meta) {
	c.mu.Lock()
	defer c.mu.Unlock()
	best := uint64(0)
	for _, id := range c.sets[0].stores {
		if n := c.stores[id].node; n != nil && !c.stores[id].standalone {
			_ = n.Inspect(func(applied uint64, st *state.State) {
				if applied > best && st.Meta.Directory != nil {
					m := st.Meta.Clone()
					best, d = applied, &m
				}
			})
		}
	}
	return d
}

func (c *Cluster) awaitMoves(ctx context.Context) {
	for {
		left := 0
		d := c.directory()
		if d != nil {
			for i := range d.Directory.Moves {
				if m := &d.Directory.Moves[i]; !m.Over() {
					left++
					if ctx.Err() != nil {
						c.monitor.violation("move %d (%s to %s) has not come to its end %v after the faults: part %d is %v", m.ID, m.From, m.To, c.opt.Patience, m.Part, m.PartState)
					}
				}
			}
		}
		if d != nil && left == 0 || ctx.Err() != nil {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

type watchedKeys struct {
	durable.Backend
	set string
	c   *Cluster
}

func (k watchedKeys) Commit(index uint64, meta *state.Meta) {
	if k.c.ownership != nil {
		k.c.ownership.applied(k.set, index, meta)
	}
	if k.c.owners != nil {
		k.c.owners.applied(k.set, index, meta)
	}
	k.Backend.Commit(index, meta)
}

// Each calls f for every key's record. The checks at the end of a run use it.
func (k watchedKeys) Each(f func(terms.Key, state.Record) bool) {
	for after, done := (terms.Key{}), false; !done; {
		var page []disk.KeyRecord
		page, after, done = k.Cut(disk.Filter{}, after, 10_000).Read()
		for i := range page {
			if !f(page[i].Key, page[i].Record) {
				return
			}
		}
	}
}
