package sim

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	manySets = 100
	// uidsPerSet is the width of each Set's range of uids.
	uidsPerSet = 10_000_000
)

// manySetsPlay is a cluster in which every Set owns one range of each space.
type manySetsPlay struct {
	*play
	sdk *client.Client
	// keysOf holds a key of each space, by Set.
	keysOf [manySets][]string
}

// With -v, the test logs the sizes and rates that the planning of a large cluster needs.
func TestHundredSets(t *testing.T) {
	testenv.Long(t)
	opt := Options{Seed: 1, Sets: manySets, Stores: 1, Allocs: 1, Spares: -1, PartKeys: 1000, Weather: network.Calm()}.withDefaults()
	var rep Report
	synctest.Test(t, func(t *testing.T) {
		p := &manySetsPlay{play: newCluster(opt).play(t)}
		defer p.stopAndCheck(&rep)
		defer p.stopAllocs()
		p.chooseKeys()
		for _, id := range p.storeIDs {
			p.startStore(id)
		}
		p.startAlloc(p.sets[0].allocs[0])
		var err error
		p.sdk, err = p.dial("c1", 0)
		testenv.Must(t, err)
		defer p.sdk.Close()

		// The client connects and uses its keys while one Set owns them all.
		p.allocEverywhere(1, -1)
		p.registerAll()
		p.migrateShares()
		p.allocEverywhere(2, -1)
		p.checkOwners()
		p.checkList(-1)
		p.logSizes()
		p.logIdleTraffic()
		p.checkChangeSpreads()

		const lost = manySets / 2
		p.crashSet(lost)
		p.allocEverywhere(3, lost)
		p.checkList(lost)
		p.startStore(p.sets[lost].machines[0])
		p.startAlloc(p.sets[lost].allocs[0])
		p.allocAt(lost, 3)

		// The other Sets do not need the directory to serve.
		p.crashSet(0)
		time.Sleep(2 * opt.TTL)
		p.allocEverywhere(4, 0)
		p.startStore(p.sets[0].machines[0])
		p.startAlloc(p.sets[0].allocs[0])
		p.allocAt(0, 4)
	})
	for _, v := range rep.Violations {
		t.Error(v)
	}
}

func shareOf(set int, space terms.Space) sets.Range {
	width := terms.Position(math.MaxUint64 / manySets)
	if space.Kind == terms.KindUID {
		width = uidsPerSet
	}
	lo := terms.Position(set) * width
	return sets.Range{Space: space.ID, Lo: lo, Last: lo + width - 1}
}

func (p *manySetsPlay) chooseKeys() {
	for i := range manySets {
		for _, space := range terms.DefaultSpaces() {
			key := p.keyIn(space, shareOf(i, space))
			p.keysOf[i] = append(p.keysOf[i], key)
			p.ownership.addKey(key)
		}
	}
}

func (p *manySetsPlay) keyIn(space terms.Space, r sets.Range) string {
	if space.Kind == terms.KindUID {
		return uidKey(uint64(r.Lo))
	}
	for n := 0; ; n++ {
		name := fmt.Sprintf("room-%d", n)
		key, err := space.NameKey(name)
		testenv.Must(p.t, err)
		if r.Contains(key.Space, key.Position()) {
			return space.Name + "/" + name
		}
	}
}

func (p *manySetsPlay) directoryStore() network.Conn {
	return p.net.Dial(p.from, rpcAddr(p.sets[0].machines[0]))
}

// registerAll and migrateShares work on all Sets at once. Every Set and AllocSvr processes each map
// that it sees, so changes that come one after another take far longer to simulate.
func (p *manySetsPlay) registerAll() {
	for _, set := range p.sets[1:] {
		p.await(set.name, "genesis", func(m *state.Meta) bool { return m.Genesis.Sections > 0 })
	}
	for _, set := range p.sets[1:] {
		p.background(func() {
			rep, err := network.Call(context.Background(), p.directoryStore(), "SetCreate", seqpb.SetAdmin.SetCreate, &seqpb.SetCreateRequest{Name: set.name, Stores: rpcAddrs(set.machines)})
			if err != nil || refused(rep.Refusal) {
				p.t.Errorf("set %s is not registered: %v, %v", set.name, err, rep.GetRefusal())
			}
		})
	}
	p.wg.Wait()
	for _, set := range p.sets[1:] {
		p.startAlloc(set.allocs[0])
	}
}

func (p *manySetsPlay) migrateShares() {
	began := time.Now()
	for i := 1; i < manySets; i++ {
		var ranges []sets.Range
		for _, space := range terms.DefaultSpaces() {
			ranges = append(ranges, shareOf(i, space))
		}
		p.background(func() { p.migrate(home, p.sets[i].name, ranges, 0, tenSeconds()) })
	}
	p.wg.Wait()
	p.t.Logf("%d migrations, started at once: %v", manySets-1, time.Since(began))
	version := p.directory().Directory.Map.Version
	for _, set := range p.sets {
		p.await(set.name, "last map", func(m *state.Meta) bool { return m.Published.Map.Version == version })
	}
	p.t.Logf("all Sets have the last map after %v", time.Since(began))
}

// allocEverywhere expects a number from the keys of every Set but one; -1 leaves none out.
func (p *manySetsPlay) allocEverywhere(want int64, except int) {
	p.t.Helper()
	for i := range manySets {
		if i != except {
			p.allocAt(i, want)
		}
	}
}

func (p *manySetsPlay) allocAt(set int, want int64) {
	p.t.Helper()
	for _, key := range p.keysOf[set] {
		id := p.log.Call(history.Op{Kind: history.Alloc, Key: key, N: 1})
		ctx, cancel := context.WithTimeout(context.Background(), p.opt.Patience)
		got := load.SDK(p.sdk).Alloc(ctx, load.Request{Key: key, N: 1})
		cancel()
		p.log.Return(id, got)
		if got.Outcome != history.OK || got.First != want {
			p.t.Fatalf("%s of set %s: got %+v, want number %d", key, p.sets[set].name, got, want)
		}
	}
}

// checkOwners checks that the numbers came from each Set's own AllocSvr.
func (p *manySetsPlay) checkOwners() {
	for i, set := range p.sets {
		for _, text := range p.keysOf[i] {
			key, err := parseKey(text)
			testenv.Must(p.t, err)
			if !p.allocs[set.allocs[0]].server.MayIssue(key) {
				p.t.Errorf("set %s does not serve %s", set.name, text)
			}
		}
	}
}

// checkList gathers the cluster's status as seqctl does: it lists the Sets, and asks each at the
// listed address. Only the Set numbered lost may be unreachable.
func (p *manySetsPlay) checkList(lost int) {
	began := time.Now()
	list, err := network.Call(context.Background(), p.directoryStore(), "SetList", seqpb.SetAdmin.SetList, &seqpb.SetListRequest{})
	testenv.Must(p.t, err)
	p.t.Logf("Set list: %d bytes in %v", sizeOf(list), time.Since(began))
	if len(list.Sets) != manySets {
		p.t.Fatalf("the list has %d Sets, want %d: %v", len(list.Sets), manySets, list.Refusal)
	}
	statusBytes := 0
	for i, set := range p.sets {
		at := slices.IndexFunc(list.Sets, func(s *seqpb.SetSummary) bool { return s.Name == set.name })
		if at < 0 {
			p.t.Fatalf("set %s is not listed", set.name)
		}
		listed, want := list.Sets[at], "ok"
		if i == lost {
			want = "unreachable"
		}
		if listed.Health != want || len(listed.Ranges) < len(terms.DefaultSpaces()) {
			p.t.Errorf("set %s is %q with ranges %v, want %q with a range of each space", set.name, listed.Health, listed.Ranges, want)
		}
		if i == lost {
			continue
		}
		status, err := network.AdminConn(p.net.Dial(p.from, listed.Stores[0])).Status(context.Background(), &seqpb.StatusRequest{})
		testenv.Must(p.t, err)
		statusBytes += sizeOf(status)
		if len(status.Sets) != 1 || status.Sets[0].Name != set.name || status.Sets[0].Unowned > 0 || status.MapVersion != list.MapVersion {
			p.t.Errorf("the status of set %s is %v, want all sections owned at map version %d", set.name, status, list.MapVersion)
		}
	}
	p.t.Logf("status of all reachable Sets: %d bytes", statusBytes)
}

// sizeOf returns the encoded size of a protocol message, and 0 for anything else.
func sizeOf(body any) int {
	m, ok := body.(interface{ Marshal([]byte) ([]byte, error) })
	if !ok {
		return 0
	}
	encoded, err := m.Marshal(nil)
	if err != nil {
		panic(err)
	}
	return len(encoded)
}

func (p *manySetsPlay) logSizes() {
	table, err := network.SeqConn(p.net.Dial(p.from, rpcAddr(p.sets[manySets-1].allocs[0]))).GetRoutes(context.Background(), &seqpb.RoutesRequest{Cluster: clusterName})
	testenv.Must(p.t, err)
	if len(table.Sets) != manySets {
		p.t.Errorf("the route table has %d Sets, want %d", len(table.Sets), manySets)
	}
	sections := 0
	for _, set := range table.Sets {
		sections += len(set.Owner)
	}
	p.t.Logf("route table of one AllocSvr: %d bytes, with the owners of %d sections", sizeOf(table), sections)
	p.t.Logf("directory, as sent to each Set: %d bytes", len(codec.EncodePublished(nil, &p.directory().Directory.Published)))
}

// traffic counts the messages between the directory's store and other Sets while f runs.
func (p *manySetsPlay) traffic(f func()) (messages, bytes int) {
	directory, own := p.sets[0].machines[0], p.sets[0].allocs[0]
	var mu sync.Mutex
	var count, size int
	p.net.Hook(func(m *network.Message) network.Verdict {
		if (m.From == directory || m.To == directory) && m.From != own && m.To != own {
			mu.Lock()
			defer mu.Unlock()
			count++
			size += sizeOf(m.Body)
		}
		return network.Verdict{}
	})
	f()
	p.net.Hook(nil)
	mu.Lock()
	defer mu.Unlock()
	return count, size
}

func (p *manySetsPlay) logIdleTraffic() {
	const seconds = 4
	time.Sleep(time.Second)
	messages, bytes := p.traffic(func() { time.Sleep(seconds * time.Second) })
	p.t.Logf("idle directory: %d messages/s, %d bytes/s", messages/seconds, bytes/seconds)
}

// checkChangeSpreads moves an unused range, and waits until every Set has the new map.
func (p *manySetsPlay) checkChangeSpreads() {
	part := shareOf(1, terms.DefaultSpaces()[0])
	part.Lo = part.Last - 1000
	target := p.sets[2].name
	hasChange := func(m *state.Meta) bool {
		owner, _ := m.Published.Map.Lookup(part.Space, part.Last)
		return owner == target
	}
	var took time.Duration
	messages, bytes := p.traffic(func() {
		began := time.Now()
		p.background(func() { p.migrate(away, target, []sets.Range{part}, 0, tenSeconds()) })
		for _, set := range p.sets {
			p.await(set.name, "new map", hasChange)
		}
		took = time.Since(began)
		p.wg.Wait()
	})
	p.t.Logf("from the request to migrate until all Sets have the new map: %v, with %d messages and %d bytes at the directory", took, messages, bytes)
	if took > time.Second {
		p.t.Errorf("the change took %v, so it waited for the Sets' next poll", took)
	}
}

// crashSet kills a Set's processes. The arena survives, so no number is skipped later.
func (p *manySetsPlay) crashSet(i int) {
	p.crashAlloc(p.sets[i].allocs[0], false)
	p.crashStore(p.sets[i].machines[0], true)
}

// stopAllocs stops all AllocSvrs at once. Each waits in vain for a successor, and simulating those
// waits one after another would take most of the test's time.
func (p *manySetsPlay) stopAllocs() {
	for _, id := range p.runningAllocs() {
		p.background(func() { p.stopAlloc(id) })
	}
	p.wg.Wait()
}
