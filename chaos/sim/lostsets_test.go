package sim

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// lossUIDs fill two chunks.
var lossUIDs = []uint64{one, one + 1, one + 2}

// Each run loses the second Set one message later, until a migration ends before that message. The Set is recovered
// from a copy that knows nothing of the migration, or from its last state.
func TestMigrationEndsAfterASetIsLostAtAnyStep(t *testing.T) {
	t.Parallel()
	for name, fromBackup := range map[string]bool{"backup": true, "own data": false} {
		t.Run(name, func(t *testing.T) {
			eachStep(t, func(p *play, from, to string, step int32) bool {
				time.Sleep(12 * time.Second) // A sweep that is due anyway would remove what the loss leaves in the target.
				set := p.setNamed(away)
				store, saved := set.stores[0], p.copyDrives(set.stores)
				more := p.migrateUntil(from, to, step)
				_, _ = p.alloc(p.setNamed(to).allocs[0], one, 5, 100*time.Millisecond) // if the target has activated the chunk
				p.loseSet(set)
				if fromBackup {
					p.swapDisk(store, saved[store])
				}
				p.recoverBesideSurvivors(store)
				p.startStore(store)
				p.startAlloc(set.allocs[0])
				p.expectMigrated(to)
				return more
			})
		})
	}
}

// The first Set is recovered from a copy that knows nothing of the migration, or from its last state.
func TestKeysCanMoveAfterTheFirstSetIsLostAtAnyStep(t *testing.T) {
	t.Parallel()
	for name, fromBackup := range map[string]bool{"backup": true, "own data": false} {
		t.Run(name, func(t *testing.T) {
			eachStep(t, func(p *play, from, to string, step int32) bool {
				first, second := p.sets[0], p.sets[1]
				store, saved := first.stores[0], p.copyDrives(first.stores)
				more := p.migrateUntil(from, to, step)
				// Either Set may have activated the chunk, which the other does not know.
				_, _ = p.alloc(p.setNamed(to).allocs[0], one, 5, 100*time.Millisecond)
				p.loseSet(first)
				if fromBackup {
					p.swapDisk(store, saved[store])
				}
				var left []sets.Range
				testenv.Must(p.t, p.recoverOn(store, func(own *state.Meta) *state.Meta {
					current, _ := p.reconcile(own)
					left = []sets.Range{uids()}
					for _, moved := range current.Published.Map.Owned(to) {
						left = sets.Without(left, moved)
					}
					return current
				}))
				p.startStore(store)
				p.startAlloc(first.allocs[0])
				p.expectLoss(second.allocs[0])
				p.reopen(second) // if it has closed itself
				if len(left) > 0 {
					p.migrate(from, to, left, 0, tenSeconds())
				}
				p.expectMigrated(to)
				return more
			})
		})
	}
}

// The first Set coordinates a migration between two others. Both survive, so neither has a reason to close.
func TestOtherSetsStayOpenWhenTheFirstSetIsLostAtAnyStepOfTheirMigration(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	tune := func(o *Options) {
		twoSets(o)
		o.Sets, o.Stores, o.Allocs, o.PartKeys, o.Files = 3, 1, 1, 2, t.TempDir()
	}
	aborted := 0
	for step, more := int32(1), true; more; step++ {
		script := func(p *play) {
			first, target := p.sets[0], p.sets[2].name
			p.migrateAll(away)
			for _, uid := range lossUIDs {
				p.mustAllocIn(away, uid, 5, 5*time.Second)
			}
			store, saved := first.stores[0], p.copyDrives(first.stores)
			more = p.migrateUntil(away, target, step)
			_, _ = p.alloc(p.sets[2].allocs[0], one, 5, 100*time.Millisecond) // if the target has activated the chunk
			p.loseSet(first)
			p.swapDisk(store, saved[store])
			left := []sets.Range{uids()}
			testenv.Must(t, p.recoverOn(store, func(own *state.Meta) *state.Meta {
				current, returned := p.reconcile(own)
				aborted += returned
				for _, moved := range current.Published.Map.Owned(target) {
					left = sets.Without(left, moved)
				}
				return current
			}))
			p.startStore(store)
			p.startAlloc(first.allocs[0])
			time.Sleep(10 * time.Second)
			for _, set := range p.sets[1:] {
				p.await(set.name, "open state", func(m *state.Meta) bool { return m.Closed == "" })
			}
			if len(left) > 0 {
				p.migrate(away, target, left, 0, tenSeconds())
			}
			p.expectMigrated(target)
		}
		for _, v := range runPlay(t, uint64(step), trap{tune: tune, play: script}, Bugs{}) {
			t.Errorf("step %d: %s", step, v)
		}
	}
	if aborted == 0 {
		t.Error("no step left a sealed chunk")
	}
}

// reconcile takes the ranges from the other Sets, as recover does. It also returns how many sealed chunks it
// has aborted.
func (p *play) reconcile(own *state.Meta) (current *state.Meta, aborted int) {
	var survivors []*state.Meta
	for _, set := range p.sets {
		if set.name == own.Genesis.Set {
			continue
		}
		var m state.Meta
		p.must(p.inspect(set, func(st *state.State) { m = st.Meta.Clone() }), "set %s has no leader", set.name)
		survivors = append(survivors, &m)
	}
	ownership, err := recovery.Reconcile(own, survivors, nil)
	testenv.Must(p.t, err)
	if ownership == nil {
		return own, 0
	}
	send := func(set string, c state.Command) error {
		if !p.forge(set, c) {
			return fmt.Errorf("%T was refused", c)
		}
		return nil
	}
	for _, set := range p.sets[1:] {
		for _, commit := range ownership.Pending[set.name] {
			testenv.Must(p.t, send(set.name, commit))
		}
	}
	for _, chunk := range ownership.Unserved {
		testenv.Must(p.t, chunk.Abort(send))
	}
	return ownership.Meta, len(ownership.Unserved)
}

// eachStep runs a scenario in both directions, with the steps 1, 2, ... until it returns false.
func eachStep(t *testing.T, scenario func(p *play, from, to string, step int32) (more bool)) {
	testenv.Long(t)
	t.Parallel()
	tune := func(o *Options) {
		twoSets(o)
		o.Stores, o.Allocs, o.PartKeys, o.Files = 1, 1, 2, t.TempDir()
	}
	for _, direction := range [][2]string{{home, away}, {away, home}} {
		from, to := direction[0], direction[1]
		step := int32(0)
		for more := true; more; {
			step++
			script := func(p *play) {
				if from != home {
					p.migrateAll(from)
				}
				for _, uid := range lossUIDs {
					p.mustAllocIn(from, uid, 5, 5*time.Second)
				}
				more = scenario(p, from, to, step)
			}
			for _, v := range runPlay(t, uint64(step), trap{tune: tune, play: script}, Bugs{}) {
				t.Errorf("from %s to %s, step %d: %s", from, to, step, v)
			}
		}
		t.Logf("from %s to %s: %d steps", from, to, step)
		if step < 6 {
			t.Error("a chunk takes at least three requests and their replies")
		}
	}
}

// migrateUntil starts a migration, and cuts the Sets apart at its step-th request or reply. It returns
// false if the migration has ended before that.
func (p *play) migrateUntil(from, to string, step int32) (reached bool) {
	var seen atomic.Int32
	cut := make(chan struct{})
	p.net.Hook(func(m *network.Message) network.Verdict {
		if isMigrationStep(m) && seen.Add(1) == step {
			close(cut)
		}
		betweenSets := p.stores[m.From] != nil && p.stores[m.To] != nil
		return network.Verdict{Drop: betweenSets && seen.Load() >= step}
	})
	p.migrate(from, to, []sets.Range{uids()}, 0, cut)
	return seen.Load() >= step
}

func isMigrationStep(m *network.Message) bool {
	if m.Reply && m.Request != nil {
		m = m.Request
	}
	switch q := m.Body.(type) {
	case *seqpb.ExportRequest:
		return !q.CountOnly
	case *seqpb.PartStateRequest:
		return q.Move != 0
	}
	return is[state.Import](m) || is[state.Freeze](m) || is[state.Seal](m) || is[state.Activate](m) || is[state.Drop](m)
}

// loseSet takes away the machines of a Set that has one of each kind, and repairs the network.
func (p *play) loseSet(set *simSet) {
	p.expectLoss(set.allocs[0])
	p.crashAlloc(set.allocs[0], true)
	p.crashStore(set.stores[0], true)
	time.Sleep(swapTime)
	p.net.Hook(nil)
	p.forgetAuthority(set)
}

// expectMigrated waits until no Set has a trace of a migration, and then uses the keys in their target.
func (p *play) expectMigrated(to string) {
	ended := func(st *state.State) bool {
		d := st.Directory
		return len(st.In)+len(st.Out) == 0 && (d == nil || d.EndedThrough() == d.LastMove)
	}
	for _, set := range p.sets {
		if !p.Cluster.await(set, time.Minute, ended) {
			p.monitor.violation("the migration has not ended in set %s: %+v", set.name, p.directory().Directory.Moves)
			return
		}
	}
	for _, uid := range lossUIDs {
		p.mustAllocIn(to, uid, 5, 10*time.Second)
	}
}

// recoverBesideSurvivors recovers a Set on a store, with the key ranges that the other Sets show.
func (p *play) recoverBesideSurvivors(store string) {
	testenv.Must(p.t, p.recoverOn(store, func(own *state.Meta) *state.Meta {
		current, _ := p.reconcile(own)
		return current
	}))
}
