package sim

import (
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func twoSets(o *Options) { o.Sets, o.Sections, o.PartKeys = 2, 1, 100 }

func briefFreeze(o *Options) {
	twoSets(o)
	o.FreezeTimeout = 300 * time.Millisecond
}

func commandOf(m *network.Message) state.Command {
	if m == nil {
		return nil
	}
	q, ok := m.Body.(*seqpb.SetCommandRequest)
	if !ok {
		return nil
	}
	c, err := codec.DecodeCommand(q.Command)
	if err != nil {
		return nil
	}
	return c
}

func is[C state.Command](m *network.Message) bool {
	_, ok := commandOf(m).(C)
	return ok
}

func uids() sets.Range { return sets.Whole(terms.DefaultSpaces()[0]) }

func (p *play) migrateAll(to string) {
	p.t.Helper()
	from := map[string]string{home: away, away: home}[to]
	p.migrate(from, to, []sets.Range{uids()}, 0, nil)
	d := p.directory()
	m := d.Directory.Moves[len(d.Directory.Moves)-1]
	p.must(m.To == to && m.State == sets.MoveDone, "move %d to %s ended %v: %s", m.ID, m.To, m.State, m.Reason)
}

func (p *play) mustAllocIn(set string, uid uint64, n uint32, patience time.Duration) (node string) {
	p.t.Helper()
	var err error
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for _, id := range p.runningOf(p.setNamed(set)) {
			if _, err = p.alloc(id, uid, n, 500*time.Millisecond); err == nil {
				return id
			}
		}
	}
	p.must(false, "set %s does not serve uid %d: %v", set, uid, err)
	return ""
}

func (p *play) isRouteUpdate(m *network.Message, set string) bool {
	d, ok := m.Body.(*seqpb.SessionDown)
	return ok && d.Routes != nil && p.setOf(m.From).name == set
}

// forge sends a migration command directly to a Set's leader, bypassing the component that normally
// drives migrations. It reports whether the command was accepted.
func (p *play) forge(set string, c state.Command) bool {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	rep, err := network.SetsConn(p.net.Dial(p.from, rpcAddr(p.leaderOf(p.setNamed(set))))).Command(ctx, &seqpb.SetCommandRequest{
		ClusterId: clusterID, Set: set, Command: codec.EncodeCommand(nil, c),
	})
	p.must(err == nil && !refused(rep.Refusal), "a forged %T: %v %v", c, rep, err)
	out, err := codec.DecodeReply(rep.Outcome)
	p.must(err == nil, "%v", err)
	return out.Refusal == state.OK
}

func (p *play) await(set, what string, is func(*state.Meta) bool) {
	p.t.Helper()
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if l := p.leaderOf(p.setNamed(set)); l != "" {
			found := false
			_ = p.stores[l].node.Inspect(func(_ uint64, st *state.State) { found = is(&st.Meta) })
			if found {
				return
			}
		}
	}
	p.must(false, "set %s: no %s", set, what)
}

var moveTraps = []trap{
	{
		// An AllocSvr in the source Set reports that it has stopped serving the migrating keys, but
		// keeps serving them.
		name: "serve what is frozen",
		want: "duplicate", also: "two sets serve",
		bugs: Bugs{Alloc: allocsvr.Bugs{ServeFrozen: true}},
		tune: twoSets,
		play: func(p *play) {
			node := p.mustAllocIn(home, one, 5, 5*time.Second)
			p.net.Hook(func(m *network.Message) network.Verdict {
				return network.Verdict{Exact: true, Drop: p.isRouteUpdate(m, home)}
			})
			p.migrateAll(away)
			p.mustAllocIn(away, one, 5, 5*time.Second)
			time.Sleep(2 * ownershipCheckInterval)
			_, _ = p.alloc(node, one, 5, 100*time.Millisecond)
		},
	},
	{
		// An AllocSvr with outdated routes reserves numbers for a key that has migrated to another
		// Set.
		name: "acquire what is another set's",
		want: "duplicate", also: "two sets serve",
		bugs: Bugs{Store: state.Bugs{ReserveOutsideRanges: true}},
		tune: twoSets,
		play: func(p *play) {
			node := p.mustAllocIn(home, one, 5, 5*time.Second)
			p.net.Hook(func(m *network.Message) network.Verdict {
				return network.Verdict{Exact: true, Drop: p.isRouteUpdate(m, home)}
			})
			p.migrateAll(away)
			p.mustAllocIn(away, one, 5, 5*time.Second)
			_, _ = p.alloc(node, one, 5, 100*time.Millisecond)
			time.Sleep(2 * ownershipCheckInterval)
		},
	},
	{
		// The source Set gives up the migrating keys, but its reply is delayed. The injected bug
		// makes it resume serving them after a timeout, so both Sets end up serving them.
		name: "thaw after the seal",
		want: "duplicate", also: "two sets own",
		bugs: Bugs{Store: state.Bugs{ThawSealed: true, ThawAfterSeal: true, TrustOwnRanges: true}},
		tune: briefFreeze,
		play: func(p *play) {
			p.mustAllocIn(home, one, 5, 5*time.Second)
			p.migrateAll(away)
			node := p.mustAllocIn(away, one, 5, 5*time.Second)
			sealed := newSignal()
			p.net.Hook(func(m *network.Message) network.Verdict {
				if m.Reply && is[state.Seal](m.Request) {
					return network.Verdict{Hold: sealed.c}
				}
				return network.Verdict{Exact: true, Drop: p.isRouteUpdate(m, away)}
			})
			p.background(func() {
				p.await(away, "seal", func(m *state.Meta) bool { return m.Out[2] != nil && m.Out[2].Phase == state.OutSealed })
				time.Sleep(time.Second)
				sealed.set()
			})
			p.migrate(away, home, []sets.Range{uids()}, 0, tenSeconds())
			p.mustAllocIn(home, one, 5, 5*time.Second)
			_, _ = p.alloc(node, one, 5, 100*time.Millisecond)
		},
	},
	{
		// During a migration, the target Set takes over keys that the source Set has not given up.
		// Both Sets may then serve them.
		name: "commit before the seal",
		want: "two sets own",
		bugs: Bugs{Store: state.Bugs{SkipSeal: true}},
		tune: briefFreeze,
		play: func(p *play) {
			p.mustAllocIn(home, one, 5, 5*time.Second)
			p.migrate(home, away, []sets.Range{uids()}, 0, tenSeconds())
			p.mustAllocIn(away, one, 5, 5*time.Second)
		},
	},
	{
		// A migration completes without waiting for the AllocSvr to report the last numbers that it
		// issued.
		name: "seal before all have vacated",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{SealWhileWaiting: true}},
		tune: twoSets,
		play: func(p *play) {
			p.mustAllocIn(home, one, 57, 5*time.Second)
			back := newSignal()
			p.net.Hook(func(m *network.Message) network.Verdict {
				if b := batchOf(m); !m.Reply && (has(b, state.OpReleaseKey) || has(b, state.OpVacate)) {
					return network.Verdict{Hold: back.c}
				}
				return network.Verdict{Exact: true}
			})
			p.background(func() { p.migrate(home, away, []sets.Range{uids()}, 0, tenSeconds()) })
			p.await(home, "freeze", func(m *state.Meta) bool { return m.Out[1] != nil && m.Out[1].Phase == state.OutFrozen })
			p.forge(home, state.Seal{Move: 1, Part: 1})
			time.Sleep(500 * time.Millisecond)
			for _, id := range p.runningOf(p.setNamed(away)) {
				_, _ = p.alloc(id, one, 5, 100*time.Millisecond)
			}
			back.set()
			p.mustAllocIn(away, one, 5, 10*time.Second)
		},
	},
	{
		// A duplicate of the request that imports the migrating keys arrives after the target Set
		// has started serving them.
		name: "accept a delayed import",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{ImportStalePart: true}},
		tune: twoSets,
		play: func(p *play) {
			p.mustAllocIn(home, one, 5, 5*time.Second)
			again := newSignal()
			p.net.Hook(func(m *network.Message) network.Verdict {
				if !m.Reply && is[state.Import](m) {
					return network.Verdict{Again: again.c}
				}
				return network.Verdict{Exact: true}
			})
			p.migrateAll(away)
			node := p.mustAllocIn(away, one, 20, 5*time.Second)
			again.set()
			time.Sleep(100 * time.Millisecond)
			p.expectLoss(node)
			p.crashAlloc(node, true)
			p.mustAllocIn(away, one, 5, 10*time.Second)
		},
	},
	{
		// A migration sends the counters to the target Set, and later sends their final values. A
		// delayed duplicate of the first message arrives last, with outdated values.
		name: "let the last import win",
		want: "duplicate",
		bugs: Bugs{Store: state.Bugs{OverwriteFloors: true}},
		tune: twoSets,
		play: func(p *play) {
			p.mustAllocIn(home, one, 5, 5*time.Second)
			again, arrived := newSignal(), newSignal()
			first := true
			p.net.Hook(func(m *network.Message) network.Verdict {
				switch {
				case !m.Reply && is[state.Import](m) && first:
					first = false
					return network.Verdict{Again: again.c}
				case !m.Reply && is[state.Activate](m):
					again.set()
					return network.Verdict{Hold: arrived.c}
				}
				return network.Verdict{Exact: true}
			})
			p.background(func() {
				p.must(again.seen(10*time.Second), "the part was not committed")
				time.Sleep(100 * time.Millisecond)
				arrived.set()
			})
			p.migrateAll(away)
			p.mustAllocIn(away, one, 5, 5*time.Second)
		},
	},
	{
		// A forged command tells the target Set to take over the migrating keys while the source
		// Set is still serving them.
		name: "activate before the commit",
		want: "two sets own",
		bugs: Bugs{Store: state.Bugs{ActivateBeforeCommit: true}},
		tune: twoSets,
		play: func(p *play) {
			p.mustAllocIn(home, one, 5, 5*time.Second)
			p.migrateAll(away)
			freeze := newSignal()
			p.net.Hook(func(m *network.Message) network.Verdict {
				if !m.Reply && is[state.Freeze](m) {
					return network.Verdict{Hold: freeze.c}
				}
				return network.Verdict{Exact: true}
			})
			p.background(func() { p.migrate(away, home, []sets.Range{uids()}, 0, tenSeconds()) })
			p.await(home, "import", func(m *state.Meta) bool { return m.In[2] != nil && m.In[2].Phase == state.InImporting })
			p.forge(home, state.Activate{Move: 2, Part: 1, Published: p.directory().Published})
			time.Sleep(100 * time.Millisecond)
			freeze.set()
		},
	},
}

// A migration may never end when a safeguard is disabled, so the scenarios need a timeout.
func tenSeconds() <-chan struct{} {
	c := make(chan struct{})
	time.AfterFunc(10*time.Second, func() { close(c) })
	return c
}

func TestMigrationScenariosFailWithSafeguardDisabled(t *testing.T) { expectViolations(t, moveTraps) }
func TestMigrationScenariosPassWithSafeguardsEnabled(t *testing.T) { expectNoViolations(t, moveTraps) }
