package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/notify"
)

type kind struct {
	name    string
	losses  int
	planned bool
	target  func(*run) (string, error)
	// inject causes the fault, and returns only after the fault has ended.
	inject func(*run, string) error
	sets   bool
	// skip is the message shown when the fault is skipped. It is empty for faults that every
	// Cluster supports.
	skip string
}

var kinds = []kind{
	{name: "kill-alloc", target: anAlloc, inject: killAlloc},
	{name: "lose-alloc", losses: 1, target: anAlloc, inject: loseAlloc},
	{name: "pause-alloc", losses: 1, target: anAlloc, inject: pauseAlloc},
	{name: "kill-store", target: aStore, inject: killStore},
	{name: "kill-leader", target: theLeader, inject: killStore},
	{name: "pause-leader", target: theLeader, inject: pauseStore},
	{name: "drain", planned: true, target: anAlloc, inject: drain},
	{name: "restart-alloc", planned: true, target: anAlloc, inject: restart},
	{name: "restart-store", planned: true, target: aStore, inject: restart},
	{name: "replace-alloc", planned: true, target: anAlloc, inject: replaceStopped},
	{name: "replace-lost-alloc", losses: 1, target: anAlloc, inject: replaceKilled},
	{name: "partition", losses: 1, target: allocOrLeader, inject: partition, skip: needsMachines},
	{name: "power-loss", losses: 1, target: anAlloc, inject: powerLoss, skip: needsMachines},
	{name: "power-loss-leader", losses: 1, target: anAllocAndItsLeader, inject: powerLoss, skip: needsMachines},
	{name: "power-loss-set", losses: 1, target: aServingSet, inject: powerLossOfSet, skip: needsMachines},
	{name: "clock", skip: "runs only in the simulator"},
	{name: "disk-full", target: aWritingStore, inject: diskFull, skip: needsMachines},
	{name: "migrate", planned: true, sets: true, target: aServingSet, inject: migrate},
}

// SlowRestart is the fault name recorded when a killed AllocSvr takes so long to restart that its
// lease may have expired. Its keys may then skip numbers, as after a machine loss.
const SlowRestart = "slow-restart"

// Names returns the names of all kinds of fault.
func Names() []string {
	var out []string
	for _, k := range kinds {
		out = append(out, k.name)
	}
	return out
}

// Plan splits the requested fault names into those that a cluster with the given number of Sets
// supports and those that are skipped ("NAME: reason"). An unknown name is an error.
func Plan(names []string, sets int) (can, skipped []string, err error) {
	for _, n := range names {
		i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == n })
		switch {
		case i < 0:
			return nil, nil, fmt.Errorf("unknown fault %q: known are %v", n, Names())
		case kinds[i].skip != "":
			skipped = append(skipped, n+": "+kinds[i].skip)
		case kinds[i].sets && sets < 2:
			skipped = append(skipped, n+": needs several Sets, and there is one")
		default:
			can = append(can, n)
		}
	}
	return can, skipped, nil
}

func pick(rng *rand.Rand, nodes []string) (string, error) {
	if len(nodes) == 0 {
		return "", fmt.Errorf("no node to inject the fault into")
	}
	return nodes[rng.IntN(len(nodes))], nil
}

func anAlloc(r *run) (string, error) { return pick(r.rng, r.c.Allocs()) }
func aStore(r *run) (string, error)  { return pick(r.rng, r.c.Stores()) }

func theLeader(r *run) (string, error) {
	if all := r.c.Sets(); len(all) > 1 {
		return r.c.LeaderOf(r.ctx, all[r.rng.IntN(len(all))])
	}
	return r.c.LeaderOf(r.ctx, r.c.Sets()[0])
}

// migrate moves half of the keys to another Set and leaves them there, so that later faults find
// keys in more than one Set.
func migrate(r *run, from string) error {
	all := r.c.Sets()
	to := (r.half + 1 + r.rng.IntN(len(all)-1)) % len(all)
	if err := r.c.Move(r.ctx, from, all[to]); err != nil {
		return err
	}
	r.half = to
	return nil
}

func killAlloc(r *run, node string) error {
	begin, stamp := time.Now(), r.rec.Stamp()
	if err := r.c.Kill(node); err != nil {
		return err
	}
	err := r.c.Start(r.ctx, node)
	if time.Since(begin) > r.c.LeaseTTL()*8/10 {
		r.rec.Add(history.Fault{Name: SlowRestart, Node: node, Start: stamp, End: r.rec.Stamp(), Losses: 1})
	}
	return err
}

// loseAlloc simulates a machine loss by killing the process and removing its arena. A node with the
// same name starts after the lease has expired.
func loseAlloc(r *run, node string) error {
	if err := r.c.Kill(node); err != nil {
		return err
	}
	if err := r.c.LoseMemory(node); err != nil {
		return err
	}
	notify.Pause(r.running, 2*r.c.LeaseTTL())
	return r.c.Start(r.ctx, node)
}

func replaceStopped(r *run, node string) error {
	if err := r.c.Stop(r.ctx, node); err != nil {
		return err
	}
	return startSuccessor(r, node)
}

// replaceKilled starts the successor at once, so that it has the address of a node whose lease still runs.
func replaceKilled(r *run, node string) error {
	if err := r.c.Kill(node); err != nil {
		return err
	}
	err := startSuccessor(r, node)
	notify.Pause(r.running, 2*r.c.LeaseTTL())
	return err
}

func startSuccessor(r *run, node string) error {
	if err := r.c.Replace(node); err != nil {
		return err
	}
	return r.c.Start(r.ctx, node)
}

func pauseAlloc(r *run, node string) error { return pause(r, node, 3*r.c.LeaseTTL()) }
func pauseStore(r *run, node string) error { return pause(r, node, r.c.LeaseTTL()) }

func pause(r *run, node string, long time.Duration) error {
	if err := r.c.Pause(node); err != nil {
		return err
	}
	notify.Pause(r.running, long)
	return r.c.Continue(node)
}

func killStore(r *run, node string) error {
	if err := r.c.Kill(node); err != nil {
		return err
	}
	notify.Pause(r.running, r.c.LeaseTTL())
	return r.c.Start(r.ctx, node)
}

func drain(r *run, node string) error {
	if err := r.c.Drain(r.ctx, node); err != nil {
		return err
	}
	return r.c.Undrain(r.ctx, node)
}

func restart(r *run, node string) error {
	if err := r.c.Stop(r.ctx, node); err != nil {
		return err
	}
	return r.c.Start(r.ctx, node)
}
