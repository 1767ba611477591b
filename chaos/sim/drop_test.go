package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// doomed is the space that these runs drop. It has the name and the ID of exactSpace, so that the checks know
// its keys, but it begins as an ordinary space.
var doomed = exactSpace.Layout()

var doomedKeys = []string{"chat/room-0", "chat/room-1", "chat/room-2", "chat/room-3", "chat/room-4", "chat/room-5"}

// raftSteps is how many messages among the first Set's stores count as steps once the drop is requested. They
// replicate the drop and the sweep.
const raftSteps = 8

// dropPlay drops a space while clients use it and the other spaces.
type dropPlay struct {
	*play
	client   *client.Client
	stopLoad func()
}

func tuneDrop(o *Options) {
	twoSets(o)
	o.Sections, o.Clients, o.UIDs, o.Names, o.Step = 4, 2, 3, 2, 40
}

// startDrop adds the space and starts the load. With spread, the second Set gets half of the space.
func (p *play) startDrop(spread bool) *dropPlay {
	add := &seqpb.SpaceAddRequest{Space: &seqpb.Space{Name: doomed.Name, Kind: doomed.Kind.String()}}
	p.must(p.putSpace(add), "the space was not added")
	if spread {
		half := sets.Whole(doomed)
		half.Lo = 1 << 63
		p.migrate(home, away, []sets.Range{half}, 0, nil)
	}
	time.Sleep(time.Second) // Every node hears of the space.
	clients, err := p.dialClients()
	p.must(err == nil, "%v", err)
	ctx, stop := context.WithCancel(context.Background())
	p.must(load.Finish(ctx, p.recorder, doomedKeys, load.SDK(clients[0])) == nil, "the space does not serve")
	cfg := load.Config{
		Clients: len(clients), Keys: slices.Concat(p.keys(), doomedKeys), Seed: p.opt.Seed, Rate: 25,
		Timeout: 2 * time.Second, NMax: 10, ManyMax: 4, WithID: 0.5, Repeat: 0.2,
	}
	var loading sync.WaitGroup
	loading.Go(func() {
		if err := load.Run(ctx, cfg, p.recorder, func(i int) load.Target { return load.SDK(clients[i]) }); err != nil {
			p.monitor.violation("workload: %v", err)
		}
	})
	time.Sleep(500 * time.Millisecond)
	return &dropPlay{play: p, client: clients[0], stopLoad: func() {
		stop()
		loading.Wait()
		for _, cl := range clients {
			_ = cl.Close()
		}
	}}
}

// requestDrop sends the last step of a drop once, and reports whether the leader has confirmed it.
func (p *dropPlay) requestDrop() bool {
	leader := p.leader()
	if leader == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	q := &seqpb.SpaceSetRequest{Space: &seqpb.Space{Name: doomed.Name}, Setting: status.SettingDropped}
	return accepted(network.Call(ctx, p.net.Dial(p.net.Start("op"), rpcAddr(leader)), "SpaceSet", seqpb.Control.SpaceSet, q))
}

// drop takes the steps of seqctl space drop, and begins again after each failure, until stop is closed. It
// does not wait for the end of the switch, so the stores must refuse the drop until then.
func (p *dropPlay) drop(stop <-chan struct{}) (dropped bool) {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		select {
		case <-stop:
			return false
		default:
		}
		d := p.directory()
		if d == nil {
			continue
		}
		elsewhere := slices.DeleteFunc(d.Published.Map.Owned(away), func(r sets.Range) bool { return r.Space != doomed.ID })
		switch {
		case len(elsewhere) > 0:
			p.migrate(away, home, elsewhere, 0, stop)
		case !d.Spaces()[doomed.ID-1].Exact:
			p.switchSpace(doomed.Name, true, stop)
		case p.requestDrop():
			return true
		}
	}
	return false
}

// dropUntil runs a drop, and calls harm at its step-th message. It returns false if the drop has had fewer
// steps. The harm is then done after the drop.
func (p *dropPlay) dropUntil(step int32, harm func()) (reached bool) {
	var seen, sinceRequest atomic.Int32
	due := newSignal()
	p.net.Hook(func(m *network.Message) network.Verdict {
		counts := isMigrationStep(m) || m.From == "op" || m.To == "op"
		if m.Method == "SpaceSet" {
			sinceRequest.Store(1)
		}
		inFirstSet := slices.Contains(p.sets[0].machines, m.From) && slices.Contains(p.sets[0].machines, m.To)
		if inFirstSet && sinceRequest.Load() > 0 && sinceRequest.Add(1) <= 1+raftSteps {
			counts = true
		}
		if counts && seen.Add(1) == step {
			due.set()
		}
		return network.Verdict{}
	})
	var operator sync.WaitGroup
	operator.Go(func() {
		if p.drop(due.c) {
			select {
			case <-due.c:
			case <-time.After(time.Second):
			}
		}
		due.set()
	})
	<-due.c
	reached = seen.Load() >= step
	p.net.Hook(nil)
	harm()
	operator.Wait()
	return reached
}

// expectDropped checks that the space issues nothing, that the callers learn why, and that its records go.
func (p *dropPlay) expectDropped() {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	log := p.recorder.Client()
	for _, key := range doomedKeys {
		id := log.Call(history.Op{Kind: history.Alloc, Key: key, N: 1})
		result, err := p.client.Alloc(ctx, load.Key(key))
		if err == nil {
			log.Return(id, history.Op{Outcome: history.OK, First: result.First, Count: 1})
			p.monitor.violation("%s issued %d after its space was dropped", key, result.First)
			continue
		}
		log.Return(id, history.Op{Outcome: history.Failed, Err: "dropped"})
		// The result is unknown if the call's first attempt went to a node that has crashed.
		final := errors.Is(err, client.KindInvalidArgument) || errors.Is(err, client.KindUnknownResult)
		if !final || !strings.Contains(err.Error(), "was dropped") || ctx.Err() != nil {
			p.monitor.violation("%s fails without a final error that names the drop: %v", key, err)
		}
	}
	for _, set := range p.sets {
		swept := func(st *state.State) bool {
			return !slices.ContainsFunc(doomedKeys, func(text string) bool {
				key, _ := parseKey(text)
				_, stored := st.Keys.Get(key)
				return stored
			})
		}
		if !p.Cluster.await(set, 30*time.Second, swept) {
			p.monitor.violation("set %s still has records of the dropped space", set.name)
		}
	}
}

// expectServed uses each key once more. The checks at the end then find a number that repeats or is missing.
func (p *dropPlay) expectServed(keys []string) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := load.Finish(ctx, p.recorder, keys, load.SDK(p.client)); err != nil {
		p.monitor.violation("not served: %v", err)
	}
}

// isDroppedKeyUnavailable matches the violation of a run that ends with the space dropped. The checker expects
// every key to return after a fault.
func isDroppedKeyUnavailable(violation string) bool {
	return strings.Contains(violation, "unavailable, key "+doomed.Name+"/")
}

// eachDropStep runs a scenario with the steps 1, 2, ... until it returns false.
func eachDropStep(t *testing.T, tune func(*Options), spread bool, scenario func(p *dropPlay, step int32) (more bool)) {
	step := int32(0)
	for more := true; more; {
		step++
		script := func(p *play) {
			d := p.startDrop(spread)
			defer d.stopLoad()
			more = scenario(d, step)
			d.expectServed(p.keys())
		}
		for _, v := range runPlay(t, uint64(step), trap{tune: tune, play: script}, Bugs{}) {
			if !isDroppedKeyUnavailable(v) {
				t.Errorf("step %d: %s", step, v)
			}
		}
	}
	t.Logf("%d steps", step)
	if step < 5 {
		t.Error("a switch and a drop take at least two requests and their replies")
	}
}

// Only the loss of a machine permits a gap, so in all other runs the checker fails any number that is skipped.
func TestDropSurvivesACrashAtEachStep(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	leaderOf := func(set string) func(*dropPlay) {
		return func(p *dropPlay) {
			leader := p.leaderOf(p.setNamed(set))
			p.must(leader != "", "set %s has no leader", set)
			p.crashStore(leader, false)
			time.Sleep(time.Second)
			p.startStore(leader)
		}
	}
	for name, crash := range map[string]func(*dropPlay){
		"first leader": leaderOf(home), "second leader": leaderOf(away),
		"all AllocSvrs": func(p *dropPlay) {
			running := p.runningAllocs()
			for _, id := range running {
				p.crashAlloc(id, false)
			}
			for _, id := range running {
				p.startAlloc(id)
			}
		},
		"a machine of each Set": func(p *dropPlay) {
			for _, set := range p.sets {
				p.expectLoss(set.allocs[0])
				p.crashAlloc(set.allocs[0], true)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachDropStep(t, tuneDrop, true, func(p *dropPlay, step int32) bool {
				reached := p.dropUntil(step, func() { crash(p) })
				p.must(p.drop(nil), "the drop does not end")
				p.expectDropped()
				return reached
			})
		})
	}
}

// The space must be dropped afterwards, or go on above its numbers. In that case it can be dropped again.
func TestFirstSetIsRecoveredAtEachStepOfADrop(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, c := range []struct{ spread, fromBackup bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			tune := func(o *Options) {
				tuneDrop(o)
				o.Stores, o.Allocs, o.Files = 1, 1, t.TempDir()
			}
			outcomes := map[bool]int{}
			eachDropStep(t, tune, c.spread, func(p *dropPlay, step int32) bool {
				first, second := p.sets[0], p.sets[1]
				store, saved := first.stores[0], p.copyDrives(first.stores)
				time.Sleep(2 * time.Second) // The space issues numbers that the copy lacks.
				reached := p.dropUntil(step, func() { p.loseSet(first) })
				if c.fromBackup {
					p.swapDisk(store, saved[store])
				}
				p.recoverBesideSurvivors(store)
				p.startStore(store)
				p.startAlloc(first.allocs[0])
				p.expectLoss(second.allocs[0])
				p.reopen(second) // if it has closed itself
				dropped := terms.IsDropped(p.directory().Spaces(), doomed.ID)
				if outcomes[dropped]++; !dropped {
					p.expectServed(doomedKeys)
					p.expectKnownAsLive()
					p.must(p.drop(nil), "the second drop does not end")
				}
				p.expectDropped()
				return reached
			})
			// An old copy learns of the drop only if a migration makes it take the other Set's map.
			if keepsDrop := c.spread || !c.fromBackup; outcomes[false] == 0 || (outcomes[true] > 0) != keepsDrop {
				t.Errorf("the space came back %d times, and stayed dropped %d times", outcomes[false], outcomes[true])
			}
		})
	}
}

// expectKnownAsLive checks that no node of any Set refuses the space as dropped.
func (p *dropPlay) expectKnownAsLive() {
	for _, id := range p.runningAllocs() {
		q := &seqpb.CurrentRequest{Space: doomed.Name, Names: []string{"unused"}, TimeoutMs: 500}
		_, err := network.SeqConn(p.net.Dial(p.from, rpcAddr(id))).Current(context.Background(), q)
		if status.CodeOf(err) == seqpb.Code_CODE_INVALID_ARGUMENT {
			p.monitor.violation("%s refuses the space although it has come back: %v", id, err)
		}
	}
}

// An AllocSvr that hears nothing from the stores goes on issuing its reserved numbers. A drop must wait for it.
func TestDropWaitsForReservedNumbers(t *testing.T) {
	t.Parallel()
	scenario := trap{tune: tuneDrop, play: func(p *play) {
		d := p.startDrop(false)
		defer d.stopLoad()
		heard := newSignal()
		p.net.Hook(func(m *network.Message) network.Verdict {
			if slices.Contains(p.sets[0].allocs, m.To) && slices.Contains(p.storeIDs, m.From) {
				return network.Verdict{Hold: heard.c}
			}
			return network.Verdict{}
		})
		defer time.AfterFunc(time.Second, heard.set).Stop()
		p.must(d.drop(nil), "the drop does not end")
		d.expectDropped()
		heard.set()
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
	violations := runPlay(t, 1, scenario, Bugs{Store: state.Bugs{DropAnySpace: true}})
	if !strings.Contains(fmt.Sprint(violations), "after its space was dropped") {
		t.Errorf("without the rule, no number was issued after the drop: %q", violations)
	}
}

// A node that has not heard of a drop admits calls, which the stores then refuse like those for a migrating key.
func TestCallsThatWaitAtANodeLearnOfADrop(t *testing.T) {
	t.Parallel()
	scenario := trap{tune: oneSection, play: func(p *play) {
		p.must(p.putSpace(&seqpb.SpaceAddRequest{Space: &seqpb.Space{Name: doomed.Name, Kind: "name"}}), "not added")
		p.must(p.switchSpace(doomed.Name, true, nil), "not switched")
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		transport := network.Transport{Net: p.net, From: p.net.Start(gatewayHost)}
		conn, err := transport.Dial(rpcAddr(p.ownerOf(0)), ownClusterID)
		p.must(err == nil, "%v", err)
		owner, names := network.SeqConn(p.net.Dial(p.from, rpcAddr(p.ownerOf(0)))), []string{"a"}

		heard := newSignal()
		p.net.Hook(func(m *network.Message) network.Verdict {
			if p.isRouteUpdate(m, home) {
				return network.Verdict{Hold: heard.c}
			}
			return network.Verdict{}
		})
		p.must((&dropPlay{play: p}).requestDrop(), "not dropped")
		defer time.AfterFunc(300*time.Millisecond, heard.set).Stop()
		type reply interface{ GetFailures() []*seqpb.Failure }
		var calls sync.WaitGroup
		for name, call := range map[string]func() (reply, error){
			"alloc": func() (reply, error) {
				return owner.Alloc(ctx, &seqpb.AllocRequest{Space: doomed.Name, Names: names, TimeoutMs: 1500})
			},
			"current": func() (reply, error) {
				return owner.Current(ctx, &seqpb.CurrentRequest{Space: doomed.Name, Names: names, TimeoutMs: 1500})
			},
			"advance": func() (reply, error) {
				q := &seqpb.AdvanceRequest{Space: doomed.Name, Names: names, To: []uint64{5}, TimeoutMs: 1500}
				return conn.Advance(ctx, q)
			},
		} {
			calls.Go(func() {
				got, err := call()
				message := "no failure"
				for _, failure := range got.GetFailures() {
					message = failure.Message
				}
				if err != nil || !strings.Contains(message, "was dropped") {
					t.Errorf("%s: %s, %v", name, message, err)
				}
			})
		}
		calls.Wait()
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
}

func TestSpaceThatLivesBetweenTwoSweepsIsSwept(t *testing.T) {
	t.Parallel()
	scenario := trap{tune: tuneDrop, play: func(p *play) {
		time.Sleep(12 * time.Second) // The first sweep ends.
		d := p.startDrop(false)
		defer d.stopLoad()
		p.must(d.drop(nil), "the drop does not end")
		d.expectDropped()
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
}
