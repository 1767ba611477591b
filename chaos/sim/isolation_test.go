package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const (
	// noticedWithin covers a lease, the 5 s after which a client takes a Set for down, and its probe.
	noticedWithin = 10 * time.Second
	// promptly is many round trips of the simulated network, and far less than any timeout.
	promptly = 200 * time.Millisecond
)

// setOutages take a Set down, and return what brings it back.
var setOutages = map[string]func(p *play, set *simSet) (repair func()){
	"killed": func(p *play, set *simSet) func() {
		p.crashAlloc(set.allocs[0], false)
		restart := p.crashStores(set.stores)
		return func() {
			restart()
			p.startAlloc(set.allocs[0])
		}
	},
	"without quorum": func(p *play, set *simSet) func() { return p.crashStores(set.stores[1:]) },
	"cut off": func(p *play, set *simSet) func() {
		inside := slices.Concat(set.stores, set.allocs)
		all := slices.Concat(p.storeIDs, p.allocIDs(), []string{"c2"})
		outside := slices.DeleteFunc(all, func(host string) bool { return slices.Contains(inside, host) })
		for _, host := range inside {
			p.cutOff(host, outside)
		}
		return p.net.HealAll
	},
}

func (p *play) crashStores(ids []string) (restart func()) {
	for _, id := range ids {
		p.crashStore(id, false)
	}
	return func() {
		for _, id := range ids {
			p.startStore(id)
		}
	}
}

// This is G6 as a caller sees it: a batch that spans both Sets never fails for the healthy one, and
// soon stops waiting for the other.
func TestLostSetCostsACallerOnlyItsOwnKeys(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	tune := func(o *Options) {
		twoSets(o)
		o.Allocs = 1
	}
	for name, outage := range setOutages {
		for lost, set := range []string{home, away} {
			script := func(p *play) { p.checkIsolation(lost, outage) }
			for _, v := range runPlay(t, testenv.Seed(1), trap{tune: tune, play: script}, Bugs{}) {
				t.Errorf("set %s %s: %s", set, name, v)
			}
		}
	}
}

func (p *play) checkIsolation(lost int, outage func(*play, *simSet) func()) {
	p.migrateAll(away)
	sdk, err := p.dial("c2", 0)
	testenv.Must(p.t, err)
	defer sdk.Close()
	healthy := 1 - lost
	// callFor returns the answers of its last batch.
	callFor := func(d, limit time.Duration) (answers []history.Op) {
		for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			began := time.Now()
			answers = p.allocInBothSets(sdk)
			if took := time.Since(began); answers[healthy].Outcome != history.OK || took > limit {
				p.monitor.violation("the healthy Set's key is %v after %v", answers[healthy].Outcome, took)
			}
		}
		return answers
	}
	const patiently = client.DefaultBudget + promptly
	callFor(time.Second, patiently)

	p.expectLoss(p.sets[lost].allocs[0])
	repair := outage(p, p.sets[lost])
	callFor(noticedWithin, patiently)
	if got := callFor(3*time.Second, promptly)[lost]; got.Outcome != history.Failed {
		p.monitor.violation("the lost Set's key is %v, want a failure that is safe to retry", got.Outcome)
	}
	repair()
	if got := callFor(noticedWithin, patiently)[lost]; got.Outcome != history.OK {
		p.monitor.violation("the Set has returned, but its key is %v: %s", got.Outcome, got.Err)
	}
}

// allocInBothSets sends one batch with a key of each Set, once the uids are in the second.
func (p *play) allocInBothSets(sdk *client.Client) []history.Op {
	batch := []load.Request{{Key: "conv/room-0", N: 1}, {Key: uidKey(one), N: 1}}
	var calls []int
	for _, q := range batch {
		calls = append(calls, p.log.Call(history.Op{Kind: history.Alloc, Key: q.Key, N: q.N}))
	}
	answers := load.SDK(sdk).AllocMany(context.Background(), batch)
	for i, call := range calls {
		p.log.Return(call, answers[i])
	}
	return answers
}
