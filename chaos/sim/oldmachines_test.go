package sim

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/random"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A relocation recovers a Set on a machine that no setting names, and later boots its old machines.
type relocation struct {
	sets, stores int
	lost         string
	// cutOffFrom is the side that the old machines cannot reach: "recovered" or "others".
	cutOffFrom string
	// stranded lets the Set's surviving AllocSvr reach no store, so that it keeps handing out its old routes.
	stranded bool
}

var relocations = []relocation{
	{sets: 1, stores: 3, lost: home},
	{sets: 2, stores: 3, lost: home, cutOffFrom: "others"},
	{sets: 2, stores: 3, lost: home, cutOffFrom: "recovered"},
	{sets: 2, stores: 3, lost: away, cutOffFrom: "others"},
	{sets: 2, stores: 3, lost: away, cutOffFrom: "recovered"},
	{sets: 2, stores: 1, lost: home},
	{sets: 2, stores: 1, lost: away},
	{sets: 2, stores: 1, lost: away, stranded: true},
}

func (r relocation) run(t *testing.T, seed uint64, bugs Bugs) []string {
	tune := func(o *Options) {
		twoSets(o)
		o.Sets, o.Stores, o.SpareStores, o.Allocs, o.Spares, o.Files = r.sets, r.stores, 1, 2, 1, t.TempDir()
	}
	return runPlay(t, seed, trap{tune: tune, play: r.play}, bugs)
}

func (r relocation) play(p *play) {
	rnd := random.New(p.opt.Seed, random.Hash("old machines"), 0)
	set := p.setNamed(r.lost)
	old, replacement := set.stores, set.machines[r.stores]
	oldAlloc, survivor := set.allocs[0], set.allocs[1]
	p.listOnlyMembers()
	if r.lost != home {
		p.migrateAll(r.lost)
	}
	sdk, err := p.dial("c2", p.opt.Seed)
	p.must(err == nil, "%v", err)
	defer sdk.Close()
	served := func() {
		for end := time.Now().Add(30 * time.Second); p.sdkAlloc(sdk, one, 5*time.Second).Outcome != history.OK; time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				p.monitor.violation("the running client does not find the Set")
				return
			}
		}
	}
	served()
	time.Sleep(3 * time.Second) // The Set map gets all addresses.

	saved := p.copyDrives(old)
	served()
	p.expectLoss(oldAlloc)
	p.expectLoss(survivor)
	p.crashAlloc(oldAlloc, true)
	for _, id := range old {
		p.crashStore(id, true)
	}
	time.Sleep(swapTime)
	p.forgetAuthority(set)
	p.swapDisk(replacement, saved[old[0]])
	p.recoverBesideSurvivors(replacement)
	p.setMembers(set, func([]string) []string { return []string{replacement} })
	p.stores[replacement].peers = nil
	p.startStore(replacement)
	if r.sets == 1 || r.stranded { // No other Set can tell the survivor the new address.
		p.cutOff(survivor, p.storeIDs)
		set.listed = set.stores
		p.startAlloc(set.allocs[2])
		set.listed = old
	}
	served()

	unreachable := map[string][]string{"recovered": {replacement}, "others": slices.DeleteFunc(slices.Clone(p.storeIDs), func(id string) bool {
		return p.stores[id].set == set
	})}[r.cutOffFrom]
	eachLink(p.net.Cut, old, unreachable)
	// Some of the old machines boot, each at its own time. At last all of them do.
	for round := range 3 {
		time.Sleep(rnd.Between(0, 10*time.Second))
		p.bootOld(&rnd, oldAlloc, slices.DeleteFunc(slices.Clone(old), func(string) bool { return round < 2 && rnd.Chance(0.4) }))
		served()
	}
	// They have learned of the recovery for good.
	eachLink(p.net.Cut, old, slices.DeleteFunc(slices.Clone(p.storeIDs), func(id string) bool { return slices.Contains(old, id) }))
	p.bootOld(&rnd, oldAlloc, old)
	served()
	if r.sets > 1 {
		if info, _ := p.directory().Published.Info(r.lost); !slices.Equal(info.Stores, rpcAddrs(set.stores)) || info.Recovery == "" {
			p.monitor.violation("the Set map has %+v", info)
		}
	}
}

// listOnlyMembers restarts all nodes with settings that do not name the spare machines.
func (p *play) listOnlyMembers() {
	for _, set := range p.sets {
		set.listed = set.stores
	}
	for _, set := range p.sets {
		for _, id := range set.machines {
			p.crashStore(id, false)
		}
		for _, id := range set.stores {
			p.startStore(id)
		}
		for _, id := range p.runningOf(set) {
			p.crashAlloc(id, false)
			p.startAlloc(id)
		}
		p.must(p.Cluster.await(set, time.Minute, func(*state.State) bool { return true }), "set %s has no leader", set.name)
	}
}

func (p *play) forgetAuthority(set *simSet) {
	if p.ownership != nil {
		p.ownership.mu.Lock()
		defer p.ownership.mu.Unlock()
		delete(p.ownership.authority, set.name)
	}
}

// bootOld starts old stores and an AllocSvr that knows only them, asks it for numbers for a while, and cuts their power again.
func (p *play) bootOld(rnd *random.Source, alloc string, stores []string) {
	p.startAlloc(alloc)
	for _, id := range stores {
		time.Sleep(rnd.Between(0, time.Second))
		if err := p.tryStore(id); err != nil && !errors.Is(err, raftnode.ErrSuperseded) {
			p.monitor.violation("store %s does not start: %v", id, err)
		}
	}
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if first, err := p.alloc(alloc, one, 1, 200*time.Millisecond); err == nil {
			p.monitor.violation("an old machine has issued %d", first)
			break
		}
	}
	p.crashAlloc(alloc, true)
	for _, id := range stores {
		p.crashStore(id, true)
	}
}

func TestARecoveredSetIsFoundAndItsOldMachinesStop(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for i, r := range relocations {
		t.Run(fmt.Sprint(r), func(t *testing.T) {
			t.Parallel()
			seed := testenv.Seed(uint64(i))
			for _, v := range r.run(t, seed, Bugs{}) {
				t.Error(v)
			}
			found := r.run(t, seed, Bugs{Store: state.Bugs{IgnoreRecoveries: true}})
			if !slices.ContainsFunc(found, func(v string) bool { return strings.Contains(v, "an old machine has issued") }) {
				t.Errorf("stores that ignore recoveries did no harm: %q", found)
			}
		})
	}
}

// The first Set is recovered without the second, from data that predates a migration, and serves the migrated key.
func TestAnExcludedSetThatProvesIntactClosesBeforeItServes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, stores := range []int{1, 3} {
		tune := func(o *Options) {
			twoSets(o)
			o.Stores, o.Allocs, o.Files = stores, 1, t.TempDir()
		}
		script := func(p *play) {
			first, second := p.sets[0], p.sets[1]
			p.mustAllocIn(home, one, 5, 10*time.Second)
			store, saved := first.stores[0], p.copyDrives(first.stores)
			p.migrateAll(away)
			p.mustAllocIn(away, one, 5, 10*time.Second)
			for _, set := range p.sets {
				p.expectLoss(set.allocs[0])
				p.crashAlloc(set.allocs[0], true)
				for _, id := range set.stores {
					p.crashStore(id, true)
				}
			}
			time.Sleep(swapTime)
			p.forgetAuthority(first)
			p.forgetAuthority(second)
			p.swapDisk(store, saved[store])
			testenv.Must(t, p.recoverOnWith(store, nil, func(r *recovery.Rebuild) { r.Predecessors.Survivors = nil }))
			p.setMembers(first, func([]string) []string { return []string{store} })
			p.startStore(store)
			p.startAlloc(first.allocs[0])
			p.mustAllocIn(home, one, 5, 20*time.Second)

			// The intact data claims the key, which cannot be helped. No AllocSvr may act on that claim.
			p.ownership.mu.Lock()
			p.ownership.authority[away] = &setAuthority{index: math.MaxUint64, keys: make([]bool, len(p.ownership.keys))}
			p.ownership.mu.Unlock()
			p.startAlloc(second.allocs[0])
			for _, id := range second.stores {
				p.startStore(id)
			}
			for range 1000 {
				if n, err := p.alloc(second.allocs[0], one, 1, 100*time.Millisecond); err == nil {
					p.monitor.violation("the excluded Set has issued %d", n)
				}
				time.Sleep(10 * time.Millisecond)
			}
			p.await(away, "closing", func(m *state.Meta) bool { return m.Closed != "" })
			p.mustAllocIn(home, one, 5, time.Second)

			p.crashAlloc(second.allocs[0], true)
			for _, id := range second.stores {
				p.crashStore(id, false)
			}
			p.recoverBesideSurvivors(second.stores[0])
			p.forgetAuthority(second)
			p.setMembers(second, func(all []string) []string { return all[:1] })
			p.startStore(second.stores[0])
			p.startAlloc(second.allocs[0])
			time.Sleep(10 * time.Second)
			p.migrateAll(away)
			p.mustAllocIn(away, one, 5, 20*time.Second)
		}
		for _, v := range runPlay(t, testenv.Seed(1), trap{tune: tune, play: script}, Bugs{}) {
			t.Errorf("with %d stores: %s", stores, v)
		}
	}
}
