package sim

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// trap is a scripted failure scenario that tests one safeguard. It must pass with the safeguard
// enabled, and fail with it disabled.
type trap struct {
	name string
	// want is text that one of the violations must contain.
	want string
	also string
	bugs Bugs
	tune func(*Options)
	play func(*play)
}

const one, two = uint64(1), uint64(2)

type signal struct {
	once sync.Once
	c    chan struct{}
}

func newSignal() *signal { return &signal{c: make(chan struct{})} }

func (s *signal) set() { s.once.Do(func() { close(s.c) }) }

func (s *signal) seen(within time.Duration) bool {
	select {
	case <-s.c:
		return true
	case <-time.After(within):
		return false
	}
}

func (p *play) loseFirst(meant func(*network.Message) bool) *signal {
	lost := newSignal()
	p.net.Hook(func(m *network.Message) network.Verdict {
		if meant(m) {
			select {
			case <-lost.c:
			default:
				lost.set()
				return network.Verdict{Drop: true}
			}
		}
		return network.Verdict{Exact: true}
	})
	return lost
}

func shortIdle(o *Options)   { o.Sections, o.IdleAfter = 1, 400*time.Millisecond }
func oneSection(o *Options)  { o.Sections = 1 }
func noAllocs(o *Options)    { o.Sections, o.Allocs, o.Spares = 1, -1, 1 }
func threeAllocs(o *Options) { o.Sections, o.Allocs = 1, 3 }

// loseWarmOwner simulates the loss of the machine that owns a key, and allocates from the key after
// the next owner has had time to take it over.
func loseWarmOwner(p *play) {
	node, _ := p.mustAlloc(one, 5, 5*time.Second)
	p.expectLoss(node)
	p.crashAlloc(node, true)
	time.Sleep(2 * p.opt.TTL)
	p.mustAllocAt(p.other(node), one, 5, 10*time.Second)
}

var traps = []trap{
	{
		// An AllocSvr returns its unused numbers above 57 to the stores, and the network duplicates
		// that request. The duplicate arrives after the AllocSvr has reserved a new range and
		// issued 58 to 80.
		name: "accept a delayed release",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{SkipBatchFence: true}},
		tune: noAllocs,
		play: func(p *play) {
			again := newSignal()
			p.net.Hook(func(m *network.Message) network.Verdict {
				if !m.Reply && has(batchOf(m), state.OpReleaseKey) {
					return network.Verdict{Again: again.c}
				}
				return network.Verdict{Exact: true}
			})
			o := p.playOwner("a9", nil)
			o.reserve(one, 0)
			o.issue(one, 1, 57)
			o.seq++
			_, ok := o.execute(o.seq, state.Op{Kind: state.OpReleaseKey, Key: o.key(one), Cur: 57})
			p.must(ok, "the return was refused")
			o.reserve(one, 57)
			o.issue(one, 58, 23)
			again.set()
			time.Sleep(100 * time.Millisecond)
			p.expectLoss("a9")
			o.die()
			p.startAlloc("a1")
			p.mustAlloc(one, 5, 10*time.Second)
		},
	},
	{
		// An AllocSvr issues 1 to 57, sends a request to release the rest of its range, and
		// crashes. The stores get the request only after the restarted AllocSvr has issued more
		// numbers.
		name: "accept a dead incarnation's release",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{SkipIncarnationFence: true}},
		tune: noAllocs,
		play: func(p *play) {
			release := newSignal()
			p.net.Hook(func(m *network.Message) network.Verdict {
				if !m.Reply && has(batchOf(m), state.OpReleaseKey) {
					return network.Verdict{Hold: release.c}
				}
				return network.Verdict{Exact: true}
			})
			o := p.playOwner("a9", nil)
			o.reserve(one, 0)
			o.issue(one, 1, 57)
			// The stores reject requests that look out of date, so give this one a high request
			// number.
			p.background(func() { o.execute(o.seq+5, state.Op{Kind: state.OpReleaseKey, Key: o.key(one), Cur: 57}) })
			time.Sleep(100 * time.Millisecond)
			o.cancel()
			next := p.playOwner("a9", o)
			p.must(next.session == o.session && next.inc == o.inc+1, "not resumed")
			next.reserve(one, 57)
			next.issue(one, 58, 23)
			release.set()
			time.Sleep(100 * time.Millisecond)
			p.expectLoss("a9")
			next.die()
			p.startAlloc("a1")
			p.mustAlloc(one, 5, 10*time.Second)
		},
	},
	{
		name: "skip the epoch fence",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{SkipEpochFence: true}},
		tune: threeAllocs,
		play: func(p *play) {
			lost := p.loseFirst(func(m *network.Message) bool { return m.Reply && has(batchOf(m.Request), state.OpRelease) })
			node := p.ownerOf(0)
			p.background(func() { p.drain(node, nil) })
			p.must(lost.seen(5*time.Second), "the section was not released")
			p.mustAlloc(one, 20, time.Second)
			time.Sleep(5 * time.Second)
			p.mustAlloc(one, 5, 5*time.Second)
		},
	},
	{
		name: "reuse an epoch",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{ReuseEpoch: true}},
		tune: oneSection,
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 5*time.Second)
			p.expectLoss(node)
			p.crashAlloc(node, true)
			p.mustAlloc(one, 5, 10*time.Second)
		},
	},
	{
		// An owner hands over a section without any counter, so there is no parcel and its epoch ends.
		// The stores still have a reservation of that epoch, whose reply was lost.
		name: "ignore the clean mark",
		want: "excess loss",
		bugs: Bugs{Store: state.Bugs{IgnoreCleanMark: true}},
		tune: shortIdle,
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 5*time.Second)
			time.Sleep(3 * time.Second) // The key is evicted.
			lost := p.loseFirst(func(m *network.Message) bool { return m.Reply && has(batchOf(m.Request), state.OpReserve) })
			p.background(func() { _, _ = p.alloc(node, two, 1, 200*time.Millisecond) })
			p.must(lost.seen(time.Second), "the key was not acquired")
			time.Sleep(300 * time.Millisecond)
			p.drain(node, nil)
			p.mustAlloc(two, 1, 5*time.Second)
		},
	},
	{
		// An owner is partitioned from the stores but not from clients, and keeps issuing numbers
		// after its sections are reassigned.
		name: "ignore the lease",
		want: "reorder",
		bugs: Bugs{Alloc: allocsvr.Bugs{IgnoreLease: true}},
		tune: oneSection,
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 5*time.Second)
			p.expectLoss(node)
			p.cutOff(node, p.storeIDs)
			p.mustAllocAt(p.other(node), one, 5, 10*time.Second)
			_, _ = p.alloc(node, one, 1, 100*time.Millisecond)
		},
	},
	{
		// An AllocSvr's machine reboots within the lease duration. The new process finds an
		// outdated copy of the counters in shared memory.
		name: "trust any arena",
		want: "duplicate",
		bugs: Bugs{Alloc: allocsvr.Bugs{Arena: arena.Bugs{TrustAnyArena: true}}},
		tune: oneSection,
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 5*time.Second)
			h := p.allocs[node]
			stale := h.region.Clone()
			_, err := p.alloc(node, one, 20, time.Second)
			p.must(err == nil, "%v", err)
			p.expectLoss(node)
			p.crashAlloc(node, false)
			<-h.ended
			_ = stale.Close(false) // release the file lock, as the death of a process would
			h.region, h.boot = stale, h.boot+1
			p.startAlloc(node)
			p.mustAlloc(one, 5, 10*time.Second)
		},
	},
	{
		// A partitioned Raft leader acknowledges a range reservation without committing it. The
		// next leader hands out the same range again.
		name: "acknowledge before commit",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{AckBeforeCommit: true}},
		tune: oneSection,
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 5*time.Second)
			time.Sleep(100 * time.Millisecond)
			p.cutOff(p.leader(), p.storeIDs)
			if first, err := p.alloc(node, two, 5, 100*time.Millisecond); err == nil {
				p.t.Logf("issued %d on an uncommitted bound", first)
			}
			p.expectLoss(node)
			p.crashAlloc(node, true)
			p.mustAllocAt(p.other(node), two, 5, 15*time.Second)
		},
	},
	{
		// A new leader reassigns a section because it has not heard from the owner. The owner's
		// lease from the old leader is still valid.
		name: "skip the new leader's wait",
		want: "reorder",
		bugs: Bugs{Store: state.Bugs{SkipLeaderWait: true}},
		tune: func(o *Options) { o.Sections, o.TTL = 1, 6*time.Second },
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 10*time.Second)
			time.Sleep(2 * time.Second)
			leader := p.leader()
			var rest []string
			for _, s := range p.storeIDs {
				if s != leader {
					rest = append(rest, s)
				}
			}
			p.expectLoss(node)
			p.cutOff(node, rest)
			p.crashStore(leader, false)
			p.mustAllocAt(p.other(node), one, 5, 20*time.Second)
			_, _ = p.alloc(node, one, 1, 100*time.Millisecond)
		},
	},
	{
		// The owner keeps issuing numbers after it has sent its final counters to the stores.
		name: "release before closing",
		want: "duplicate",
		bugs: Bugs{Alloc: allocsvr.Bugs{ReleaseBeforeClose: true}},
		tune: oneSection,
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 5*time.Second)
			over := make(chan struct{})
			for range 8 {
				p.background(func() {
					for {
						select {
						case <-over:
							return
						default:
							_, _ = p.alloc(node, one, 1, 50*time.Millisecond)
						}
					}
				})
			}
			time.Sleep(20 * time.Millisecond)
			p.drain(node, nil)
			close(over)
			p.mustAlloc(one, 5, 5*time.Second)
		},
	},
	{
		// While an AllocSvr is handing a section over, a forged message tells it to keep the
		// section.
		name: "reopen a closing section",
		want: "duplicate",
		bugs: Bugs{Alloc: allocsvr.Bugs{ReopenClosing: true}},
		tune: oneSection,
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 5*time.Second)
			release, held := newSignal(), newSignal()
			var mu sync.Mutex
			var revoking *seqpb.Directive
			p.net.Hook(func(m *network.Message) network.Verdict {
				if d, ok := m.Body.(*seqpb.SessionDown); ok && m.To == node && len(d.GetDirective().GetRevoke()) > 0 {
					mu.Lock()
					revoking = d.Directive
					mu.Unlock()
				}
				if !m.Reply && has(batchOf(m), state.OpPack) {
					held.set()
					return network.Verdict{Hold: release.c}
				}
				return network.Verdict{Exact: true}
			})
			p.background(func() { p.drain(node, nil) })
			p.must(held.seen(5*time.Second), "nothing was released")
			mu.Lock()
			keep := &seqpb.Directive{Version: revoking.Version, Section: revoking.Section, Epoch: revoking.Epoch}
			mu.Unlock()
			p.tell(node, &seqpb.SessionDown{Directive: keep})
			time.Sleep(100 * time.Millisecond)
			_, _ = p.alloc(node, one, 20, 200*time.Millisecond)
			release.set()
			p.mustAllocAt(p.other(node), one, 5, 10*time.Second)
		},
	},
	{
		// An AllocSvr crashes after the request with a section's parcel was lost. With the safeguard
		// disabled, it has already dropped the keys, so the next process hands over an empty parcel.
		// The next owner then starts from an outdated counter.
		name: "forget a key before its release is acknowledged",
		want: "duplicate",
		bugs: Bugs{Alloc: allocsvr.Bugs{ForgetBeforeAck: true}},
		tune: oneSection,
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 5*time.Second)
			lost := p.loseFirst(requestWith(state.OpPack))
			p.background(func() { p.drain(node, nil) })
			p.must(lost.seen(5*time.Second), "nothing was released")
			p.crashAlloc(node, false)
			p.startAlloc(node)
			p.mustAllocAt(p.other(node), one, 5, 10*time.Second)
		},
	},
	{
		// A machine is lost, and the next owner of its key loads the key before any call arrives.
		// With the safeguard disabled, the first reply does not report the resulting gap.
		name: "leave out the gap of a key that is reserved ahead",
		want: "undeclared gap",
		bugs: Bugs{Alloc: allocsvr.Bugs{TakeOverWithoutGap: true}},
		tune: oneSection,
		play: loseWarmOwner,
	},
	{
		// An AllocSvr evicts an idle key and returns its unused numbers to the stores. A duplicate
		// of that request arrives after the key is in use again.
		name: "accept a delayed release of an idle key",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{SkipBatchFence: true}},
		tune: shortIdle,
		play: func(p *play) {
			again, returned := newSignal(), newSignal()
			p.net.Hook(func(m *network.Message) network.Verdict {
				if !m.Reply && has(batchOf(m), state.OpReleaseKey) {
					returned.set()
					return network.Verdict{Again: again.c}
				}
				return network.Verdict{Exact: true}
			})
			node, _ := p.mustAlloc(one, 57, 5*time.Second)
			p.must(returned.seen(5*time.Second), "the key was not released")
			p.mustAllocAt(node, one, 23, time.Second)
			again.set()
			time.Sleep(100 * time.Millisecond)
			p.expectLoss(node)
			p.crashAlloc(node, true)
			p.mustAllocAt(p.other(node), one, 5, 10*time.Second)
		},
	},
	{
		// An AllocSvr evicts an idle key, but the request that saves the key's counter in the
		// stores is lost. With the safeguard disabled, the AllocSvr forgets the key anyway, and
		// later treats it as never used.
		name: "forget an idle key before its release is acknowledged",
		want: "duplicate",
		bugs: Bugs{Alloc: allocsvr.Bugs{ForgetBeforeAck: true}},
		tune: shortIdle,
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 57, 5*time.Second)
			lost := p.loseFirst(func(m *network.Message) bool { return !m.Reply && has(batchOf(m), state.OpReleaseKey) })
			p.must(lost.seen(5*time.Second), "the key was not released")
			p.mustAllocAt(node, one, 5, 10*time.Second)
		},
	},
	{
		// The transport wrongly tells the SDK that a request was never sent when its reply is lost.
		// The SDK retries, and so allocates twice.
		name: "tell a lost answer as not sent",
		want: "told that nothing was allocated",
		also: "undeclared gap",
		bugs: Bugs{LostIsNotSent: true},
		play: func(p *play) {
			c, err := p.dial("c2", p.opt.Seed)
			p.must(err == nil, "%v", err)
			defer c.Close()
			p.must(p.sdkAlloc(c, one, 5*time.Second).Outcome == history.OK, "not served")
			lost := p.loseFirst(func(m *network.Message) bool { return m.Reply && m.Method == "Alloc" && m.To == "c2" })
			p.sdkAlloc(c, one, 5*time.Second)
			p.must(lost.seen(time.Second), "no answer was lost")
			p.must(p.sdkAlloc(c, one, 5*time.Second).Outcome == history.OK, "not served")
		},
	},
}

// Elections and scheduling vary between runs, so each scenario runs with several seeds.
const (
	playSeeds = 3
	attempts  = 20
)

func (tr *trap) caught(violations []string) bool {
	says := func(want string) bool {
		return slices.ContainsFunc(violations, func(v string) bool { return strings.Contains(v, want) })
	}
	return says(tr.want) && says(tr.also)
}

func expectViolations(t *testing.T, traps []trap) {
	for _, tr := range traps {
		t.Run(tr.name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= attempts; seed++ {
				found := runPlay(t, seed, tr, tr.bugs)
				if tr.caught(found) {
					t.Logf("caught with seed %d: %q", seed, found)
					return
				}
				t.Logf("seed %d: no %s and %s among %q", seed, tr.want, tr.also, found)
			}
			t.Errorf("the guard was off, and nothing was noticed in %d plays", attempts)
		})
	}
}

func expectNoViolations(t *testing.T, traps []trap) {
	for _, tr := range traps {
		t.Run(tr.name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= playSeeds; seed++ {
				for _, v := range runPlay(t, seed, tr, Bugs{}) {
					t.Errorf("seed %d: %s", seed, v)
				}
			}
		})
	}
}

func TestFailoverScenariosFailWithSafeguardDisabled(t *testing.T) { expectViolations(t, traps) }
func TestFailoverScenariosPassWithSafeguardsEnabled(t *testing.T) { expectNoViolations(t, traps) }

// A restarted AllocSvr tries twice to resume its session, but both replies are lost. The leader
// then crashes. The next leader must still accept the AllocSvr, and no number may be skipped.
func TestRestartedAllocSvrSkipsNoNumbersWhenLeaderRepliesAreLost(t *testing.T) {
	t.Parallel()
	lost := trap{name: "lost resumptions", tune: oneSection, play: func(p *play) {
		node, _ := p.mustAlloc(one, 5, 5*time.Second)
		first, twice := p.leader(), newSignal()
		var dropped atomic.Int32
		p.net.Hook(func(m *network.Message) network.Verdict {
			if d, ok := m.Body.(*seqpb.SessionDown); ok && d.Welcome != nil && m.From == first && m.To == node {
				if dropped.Add(1) == 2 {
					twice.set()
				}
				return network.Verdict{Drop: true}
			}
			return network.Verdict{Exact: true}
		})
		p.crashAlloc(node, false)
		p.startAlloc(node)
		p.must(twice.seen(2*time.Second), "%d answers were lost", dropped.Load())
		p.crashStore(first, false)
		p.mustAlloc(one, 5, 10*time.Second)
	}}
	for seed := uint64(1); seed <= playSeeds; seed++ {
		for _, v := range runPlay(t, seed, lost, Bugs{}) {
			t.Errorf("seed %d: %s", seed, v)
		}
	}
}

func (p *play) routesAt(node string) uint64 {
	p.t.Helper()
	rep, err := network.SeqConn(p.net.Dial(p.from, rpcAddr(node))).GetRoutes(context.Background(), &seqpb.RoutesRequest{})
	p.must(err == nil, "routes of %s: %v", node, err)
	return rep.Sets[0].Version
}

// Route updates are incremental, so a node that misses one must fetch the whole table.
func TestNodeFetchesFullRouteTableAfterMissedUpdate(t *testing.T) {
	t.Parallel()
	missed := trap{name: "missed route", tune: func(o *Options) { o.Sections, o.Allocs, o.Spares = 4, 2, 2 }, play: func(p *play) {
		node, _ := p.mustAlloc(one, 5, 5*time.Second)
		time.Sleep(time.Second)
		var dropped atomic.Int32
		p.net.Hook(func(m *network.Message) network.Verdict {
			d, ok := m.Body.(*seqpb.SessionDown)
			return network.Verdict{Exact: true, Drop: ok && d.Routes != nil && m.To == node && dropped.Add(1) == 1}
		})
		p.startAlloc("a3")
		time.Sleep(time.Second)
		p.startAlloc("a4")
		time.Sleep(time.Second)
		p.must(dropped.Load() > 1, "%s was told of routes %d times", node, dropped.Load())
		if at, others := p.routesAt(node), p.routesAt("a4"); at != others {
			p.t.Errorf("%s has routes of version %d, others %d", node, at, others)
		}
		p.mustAlloc(one, 5, 5*time.Second)
	}}
	for _, v := range runPlay(t, 1, missed, Bugs{}) {
		t.Error(v)
	}
}
