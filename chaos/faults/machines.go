package faults

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// Machines is a Cluster in which each node has its own network link and disk. Each method
// that injects a fault returns the function that ends it.
type Machines interface {
	Cluster
	// NodesOf lists the nodes of a Set.
	NodesOf(set string) (stores, allocs []string)
	// Partition cuts a node off from the other nodes, but not from clients.
	Partition(node string) (heal func() error, err error)
	// Unplug cuts nodes off from everything.
	Unplug(nodes ...string) (heal func() error, err error)
	// FillDisk fills a store's disk and waits until one of its writes has failed.
	FillDisk(ctx context.Context, store string) (free func() error, err error)
	// CutDisks discards the unsynced writes of paused stores. Call restore after killing them.
	CutDisks(stores ...string) (restore func() error, err error)
}

const needsMachines = "needs a network link and a disk for each node"

// NeedsMachines reports whether the named fault requires a Cluster that implements the Machines
// interface.
func NeedsMachines(name string) bool {
	return slices.ContainsFunc(kinds, func(k kind) bool { return k.name == name && k.skip == needsMachines })
}

func allocOrLeader(r *run) (string, error) {
	if r.partitions++; r.partitions%2 == 1 {
		return anAlloc(r)
	}
	return theLeader(r)
}

// aWritingStore picks a store of the first Set. That Set always owns some keys, so its stores are
// sure to write to disk.
func aWritingStore(r *run) (string, error) {
	stores, _ := r.machines.NodesOf(r.c.Sets()[0])
	return pick(r.rng, stores)
}

// anAllocAndItsLeader picks a random AllocSvr and its store leader, and returns "ALLOC+LEADER".
func anAllocAndItsLeader(r *run) (string, error) {
	set := r.c.Sets()[r.half]
	_, allocs := r.machines.NodesOf(set)
	alloc, err := pick(r.rng, allocs)
	if err != nil {
		return "", err
	}
	leader, err := r.c.LeaderOf(r.ctx, set)
	return alloc + "+" + leader, err
}

func partition(r *run, node string) error {
	heal, err := r.machines.Partition(node)
	if err != nil {
		return err
	}
	notify.Pause(r.ctx, 2*r.c.LeaseTTL())
	return heal()
}

func diskFull(r *run, node string) error {
	free, err := r.machines.FillDisk(r.ctx, node)
	if err != nil {
		return err
	}
	notify.Pause(r.ctx, r.c.LeaseTTL())
	return free()
}

// powerLoss unplugs nodes before it kills them, so that no peer sees a connection close.
// The first node is an AllocSvr, and loses its memory.
func powerLoss(r *run, target string) error {
	nodes := strings.Split(target, "+")
	heal, err := r.machines.Unplug(nodes...)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		err = errors.Join(err, r.c.Kill(node))
	}
	notify.Pause(r.ctx, 3*r.c.LeaseTTL())
	err = errors.Join(err, r.c.LoseMemory(nodes[0]), heal())
	for _, node := range slices.Backward(nodes) {
		err = errors.Join(err, r.c.Start(r.ctx, node))
	}
	return err
}

// aServingSet returns the Set that owns the keys that Cluster.Move migrates.
func aServingSet(r *run) (string, error) { return r.c.Sets()[r.half], nil }

// powerLossOfSet cuts the power of all machines of a Set at once, so that no replica can make up
// for a write that another acknowledged without syncing it.
func powerLossOfSet(r *run, set string) error {
	stores, allocs := r.machines.NodesOf(set)
	nodes := slices.Concat(stores, allocs)
	// Pausing comes first, so that no store finishes a write or reacts to the loss of its disk.
	if err := each(nodes, r.c.Pause); err != nil {
		return err
	}
	restore, err := r.machines.CutDisks(stores...)
	if err != nil {
		return err
	}
	heal, err := r.machines.Unplug(nodes...)
	if err != nil {
		return err
	}
	if err := errors.Join(each(nodes, r.c.Kill), each(allocs, r.c.LoseMemory), restore(), heal()); err != nil {
		return err
	}
	return each(nodes, func(node string) error { return r.c.Start(r.ctx, node) })
}

// each acts on all nodes concurrently.
func each(nodes []string, act func(node string) error) error {
	return errors.Join(notify.Parallel(nodes, act)...)
}
