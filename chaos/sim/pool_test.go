package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// replaceAlloc starts a member of a pool on a new machine, and then stops or loses the Set's oldest AllocSvr.
func (p *play) replaceAlloc(number int, lose bool) {
	set, id := p.sets[0], terms.MemberName(fmt.Sprint("m", number), "pool")
	old := set.allocs[0]
	p.mu.Lock()
	p.allocs[id] = &allocHost{set: set, ended: closedChan(), clock: p.allocs[old].clock}
	set.allocs = append(set.allocs, id)
	p.mu.Unlock()
	p.startAlloc(id)
	if lose {
		p.expectLoss(old)
		p.crashAlloc(old, true)
		<-p.allocs[old].ended
	} else {
		p.stopAlloc(old)
	}
	p.mu.Lock()
	set.allocs = set.allocs[1:]
	delete(p.allocs, old)
	p.mu.Unlock()
}

func (p *play) leadersMeta() (m state.Meta) {
	testenv.Must(p.t, p.stores[p.leader()].node.Inspect(func(_ uint64, st *state.State) { m = st.Meta.Clone() }))
	return m
}

// countingTransport counts a client's open connections.
type countingTransport struct {
	network.Transport
	open *atomic.Int32
}

type countedConn struct {
	frames.Conn
	open *atomic.Int32
}

func (t countingTransport) Dial(addr string, cluster func() string) (frames.Conn, error) {
	conn, err := t.Transport.Dial(addr, cluster)
	if err != nil {
		return nil, err
	}
	t.open.Add(1)
	return countedConn{conn, t.open}, nil
}

func (c countedConn) Close() error {
	c.open.Add(-1)
	return c.Conn.Close()
}

func TestReplacedMembersLeaveNothingBehind(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const replacements = 1000
	scenario := trap{tune: func(o *Options) { o.Sections = 4 }, play: func(p *play) {
		p.mustAlloc(one, 1, 5*time.Second)
		transport := countingTransport{network.Transport{Net: p.net, From: p.from}, new(atomic.Int32)}
		wired := frames.WithWiring(context.Background(), frames.Wiring{Transport: transport, Rand: rand.NewPCG(1, 0)})
		c, err := client.Dial(wired, rpcAddrs(p.sets[0].stores))
		testenv.Must(p.t, err)
		defer c.Close()
		type sizes struct{ sessions, lost, routedNodes, series int }
		measure := func() sizes {
			registry := prometheus.NewRegistry()
			registry.MustRegister(p.stores[p.leader()].node.Collector())
			families, err := registry.Gather()
			testenv.Must(p.t, err)
			m := p.leadersMeta()
			got := sizes{sessions: len(m.Sessions), lost: len(m.Lost), routedNodes: len(c.Routes().Sets[0].Nodes)}
			for _, family := range families {
				got.series += len(family.Metric)
			}
			return got
		}
		var early sizes
		for i := range replacements {
			// The first two replace the named nodes, which would stay lost.
			p.replaceAlloc(i, i > 2 && i%2 == 1)
			for section := range uint64(4) {
				result := p.sdkAlloc(c, section<<terms.BlockShift, time.Minute)
				p.must(result.Outcome == history.OK, "after replacement %d: %+v", i, result)
			}
			if i == 10 {
				time.Sleep(6 * time.Minute)
				early = measure()
			}
		}
		time.Sleep(6 * time.Minute)
		if late := measure(); late != early || late.sessions != 2 || late.lost != 0 {
			p.t.Errorf("after 10 replacements: %+v; after %d: %+v", early, replacements, late)
		}
		if n := transport.open.Load(); n > 3 {
			p.t.Errorf("the client has %d connections", n)
		}
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
}

func TestOnlyMembersOfAPoolAreForgotten(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	scenario := trap{tune: oneSection, play: func(p *play) {
		expectLost := func(after time.Duration, want ...string) {
			p.t.Helper()
			time.Sleep(after)
			var got []string
			for _, n := range p.leadersMeta().Lost {
				got = append(got, n.Node)
			}
			p.must(slices.Equal(got, want), "the lost nodes are %q, want %q", got, want)
		}
		p.mustAlloc(one, 1, 5*time.Second)
		p.replaceAlloc(1, true)
		time.Sleep(time.Minute)
		p.replaceAlloc(2, false)
		time.Sleep(time.Second)
		p.replaceAlloc(3, true)
		expectLost(4*time.Minute, "a1", "m1@pool")

		// A member that is drained and then stopped is forgotten too.
		_, err := p.stores[p.leader()].node.Leader().Decree(context.Background(), state.SetDraining{Node: "m2@pool", Draining: true})
		testenv.Must(p.t, err)
		p.replaceAlloc(4, false)
		expectLost(6*time.Minute, "a1")
		p.must(len(p.leadersMeta().Draining) == 0, "a drain has outlived its member")

		// While nobody has taken over, the loss stays in view.
		for _, id := range []string{"m3@pool", "m4@pool"} {
			p.expectLoss(id)
			p.crashAlloc(id, true)
			time.Sleep(time.Minute)
		}
		expectLost(6*time.Minute, "a1", "m3@pool", "m4@pool")
		p.startAlloc("m4@pool")
		expectLost(6*time.Minute, "a1")
		events, err := p.stores[p.leader()].node.Admin().Events(context.Background(), &seqpb.EventsRequest{})
		testenv.Must(p.t, err)
		isLoss := func(e *seqpb.Event) bool { return e.Kind == "node lost" && e.About == "m1@pool" }
		p.must(slices.ContainsFunc(events.Events, isLoss), "the audit log lacks the loss: %v", events)
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
}

// A node whose watcher does not move keeps its sections for a while after its stop has begun.
func TestSectionsAreNotHandedToAStoppingNode(t *testing.T) {
	t.Parallel()
	scenario := trap{tune: func(o *Options) { o.Allocs, o.Sections = 3, 12 }, play: func(p *play) {
		p.mustAlloc(one, 1, 5*time.Second)
		time.Sleep(10 * time.Second)
		sectionsOf := func(node string) (n int) {
			m := p.leadersMeta()
			for _, s := range m.Sections {
				if owner := m.Sessions[s.Owner]; owner != nil && owner.Node == node {
					n++
				}
			}
			return n
		}
		slow := p.ownerOf(0)
		// The simulated network has no streams that a client can move, so the test counts one itself.
		_, endWatch := p.allocs[slow].server.PipelineConfig().WatchHandover.Enter()
		defer endWatch()
		before := sectionsOf(slow)

		p.background(func() { p.stopAlloc(slow) })
		time.Sleep(50 * time.Millisecond) // The leader needs one message to learn of the stop.
		p.background(func() { p.stopAlloc(p.other(slow)) })
		most := before
		for range 500 {
			time.Sleep(10 * time.Millisecond)
			most = max(most, sectionsOf(slow))
		}
		if most > before || sectionsOf(slow) > 0 {
			t.Errorf("the stopping node had %d sections, then up to %d, and now %d", before, most, sectionsOf(slow))
		}
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
}
