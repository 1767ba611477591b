package sim

import (
	"bufio"
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// tableSource is a backup in which the space doomed has the numbers of a table, as after the merge of
// seqsvr recover --counters.
type tableSource struct {
	snapshots.Source
	settings *state.Meta
	table    map[terms.Key]terms.Seq
}

func (s tableSource) Each(emit func(terms.Key, state.Record, []state.Gap) error) error {
	all := state.NewMapKeys()
	err := s.Source.Each(func(k terms.Key, rec state.Record, gaps []state.Gap) error {
		if k.Space == doomed.ID {
			rec.Bound, rec.Epoch = rec.Floor, 0
		}
		all.Put(k, rec)
		all.PutGaps(k, slices.Clone(gaps))
		return nil
	})
	for k, last := range s.table {
		if rec, _ := all.Get(k); k.Space == doomed.ID && s.settings.Owns(k) && last > rec.Floor {
			all.Put(k, state.Record{Floor: last, Bound: last})
		}
	}
	all.Each(func(k terms.Key, rec state.Record) bool {
		if err == nil {
			err = emit(k, rec, all.Gaps(k))
		}
		return err == nil
	})
	return err
}

// addTable makes a recovery take the space doomed from a table with every number that has left a server.
// It returns false if seqsvr recover would refuse the table.
func (p *dropPlay) addTable(plan *recovery.Rebuild) bool {
	importing := func(in *state.Incoming) bool { return in.Phase == state.InImporting && in.Range.Space == doomed.ID }
	if terms.IsDropped(plan.Meta.Spaces(), doomed.ID) || slices.ContainsFunc(slices.Collect(maps.Values(plan.Meta.In)), importing) {
		return false
	}
	b, err := os.ReadFile(plan.Backup)
	testenv.Must(p.t, err)
	r := bufio.NewReader(bytes.NewReader(b))
	header, err := r.ReadBytes('\n')
	testenv.Must(p.t, err)
	source, err := snapshots.NewSource(r)
	testenv.Must(p.t, err)
	merged := bytes.NewBuffer(header)
	_, err = snapshots.Write(merged, tableSource{source, plan.Meta, p.lastSeen()})
	testenv.Must(p.t, err)
	testenv.Must(p.t, os.WriteFile(plan.Backup, merged.Bytes(), 0o600))
	plan.Reopens[0].Exempt = []terms.SpaceID{doomed.ID}
	return true
}

// recoverSet recovers a lost Set from its disk, and reports whether it has taken a table.
func (p *dropPlay) recoverSet(set *simSet, withTable bool) (tookTable bool) {
	var reconcile func(*state.Meta) *state.Meta
	if set == p.sets[0] {
		reconcile = func(own *state.Meta) *state.Meta {
			current, _ := p.reconcile(own)
			return current
		}
	}
	other := p.sets[1-slices.Index(p.sets, set)]
	before := p.skippedByRestores(other)
	testenv.Must(p.t, p.recoverOnWith(set.stores[0], reconcile, func(plan *recovery.Rebuild) {
		tookTable = withTable && p.addTable(plan)
	}))
	p.startStore(set.stores[0])
	p.startAlloc(set.allocs[0])
	if set == p.sets[0] {
		p.expectLoss(p.sets[1].allocs[0])
		if p.Cluster.await(other, 3*p.opt.TTL, func(st *state.State) bool { return st.Closed != "" }) {
			p.reopen(other)
			return tookTable
		}
	}
	for k, skipped := range p.skippedByRestores(other) {
		if was, owned := before[k]; owned && skipped > was {
			p.monitor.violation("key %v of the open set %s has jumped by %d", k, other.name, skipped-was)
		}
	}
	return tookTable
}

// skippedByRestores returns how far margins have advanced each stored key of a Set, including pending margins.
func (p *dropPlay) skippedByRestores(set *simSet) map[terms.Key]terms.Seq {
	skipped, used := map[terms.Key]terms.Seq{}, p.lastSeen()
	p.must(p.Cluster.await(set, time.Minute, func(st *state.State) bool {
		for k := range used {
			rec, stored := st.Keys.Get(k)
			if !stored || !st.Owns(k) {
				continue
			}
			skipped[k] = st.MostIssuedIn(k.Space, rec) - rec.Bound
			for _, g := range st.Keys.Gaps(k) {
				if g.Cause == state.CauseRestore {
					skipped[k] += g.To - g.From + 1
				}
			}
		}
		return true
	}), "set %s has no leader", set.name)
	return skipped
}

// loseAndRecover loses a Set, and recovers it from a copy that is two seconds old.
func (p *dropPlay) loseAndRecover(set *simSet, withTable bool) (tookTable bool) {
	saved := p.copyDrives(set.stores)
	time.Sleep(2 * time.Second)
	p.loseSet(set)
	p.swapDisk(set.stores[0], saved[set.stores[0]])
	return p.recoverSet(set, withTable)
}

// The first disaster strikes either Set. A migration of the space follows if the Sets allow it, and
// the second disaster strikes the first Set at some step of a drop.
func TestPairsOfDisastersWithAndWithoutTablesRepeatNoNumber(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for seed := range uint64(32) {
		firstTable, secondTable, exact, firstLost := seed&1 != 0, seed&2 != 0, seed&4 != 0, int(seed>>3&1)
		step := int32(1 + testenv.Rand(seed, 9).IntN(30))
		t.Run(fmt.Sprintf("tables=%t,%t exact=%t set=%d step=%d", firstTable, secondTable, exact, firstLost, step), func(t *testing.T) {
			t.Parallel()
			tune := func(o *Options) {
				tuneDrop(o)
				o.Stores, o.Allocs, o.Files = 1, 1, t.TempDir()
			}
			script := func(play *play) {
				p := play.startDrop(true)
				defer p.stopLoad()
				if exact {
					p.must(p.switchSpace(doomed.Name, true, nil), "no switch")
				}
				time.Sleep(3 * time.Second) // The Sets forget the migration.
				lost := p.sets[firstLost]
				p.must(p.loseAndRecover(lost, firstTable) == firstTable, "the table was refused")
				p.expectServed(doomedKeys)
				p.expectNewKeysAtOne(lost, firstTable)

				quarter := sets.Whole(doomed)
				quarter.Lo, quarter.Last = 1<<62, 1<<63-1
				p.migrate(home, away, []sets.Range{quarter}, 0, tenSeconds())
				p.expectNewKeysAtOne(lost, firstTable)

				first := p.sets[0]
				saved := p.copyDrives(first.stores)
				time.Sleep(2 * time.Second)
				p.dropUntil(step, func() { p.loseSet(first) })
				if seed >= 16 {
					p.swapDisk(first.stores[0], saved[first.stores[0]])
				}
				tookTable := p.recoverSet(first, secondTable)
				if terms.IsDropped(p.directory().Spaces(), doomed.ID) {
					p.expectDropped()
				} else {
					p.expectServed(doomedKeys)
					p.expectNewKeysAtOne(first, tookTable)
					p.finishDrop(tookTable)
				}
				p.expectServed(p.keys())
			}
			for _, v := range runPlay(t, seed, trap{tune: tune, play: script}, Bugs{}) {
				if !isDroppedKeyUnavailable(v) {
					t.Error(v)
				}
			}
		})
	}
}

func (p *dropPlay) expectNewKeysAtOne(set *simSet, want bool) {
	p.await(set.name, fmt.Sprintf("new keys that start at 1: %t", want), func(m *state.Meta) bool {
		return (m.UntouchedIn(doomed.ID) == 0) == want
	})
}

// finishDrop drops the space, unless its keys would have to leave a Set with a margin for an exempt first
// Set. They must then stay where they are.
func (p *dropPlay) finishDrop(firstIsExempt bool) {
	blocked := false
	p.must(p.inspect(p.sets[1], func(st *state.State) {
		blocked = firstIsExempt && st.UntouchedIn(doomed.ID) > 0 && sets.OverlapAny(st.Ranges, sets.Whole(doomed))
	}), "the second Set has no leader")
	if blocked {
		p.must(!p.drop(tenSeconds()), "keys have left a Set with a margin for an exempt one")
		p.expectServed(doomedKeys)
		return
	}
	p.must(p.drop(nil), "the second drop does not end")
	p.expectDropped()
}
