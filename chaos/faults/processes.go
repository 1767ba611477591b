package faults

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

// Processes implements Cluster for real processes with the given lease duration. The key ranges are
// those that Cluster.Move will migrate.
func Processes(p *cluster.Processes, ttl time.Duration, half ...sets.Range) Cluster {
	return processes{p, ttl, half}
}

type processes struct {
	p    *cluster.Processes
	ttl  time.Duration
	half []sets.Range
}

func (c processes) Sets() (all []string) {
	for _, m := range c.p.Stores {
		if !slices.Contains(all, m.Set) {
			all = append(all, m.Set)
		}
	}
	return all
}

func (c processes) Allocs() []string        { return names(c.p.Allocs) }
func (c processes) Stores() []string        { return names(c.p.Stores) }
func (c processes) LeaseTTL() time.Duration { return c.ttl }

func names(ps []*cluster.Process) (out []string) {
	for _, p := range ps {
		out = append(out, p.ID)
	}
	return out
}

func (c processes) with(node string, do func(*cluster.Process) error) error {
	for _, p := range slices.Concat(c.p.Allocs, c.p.Stores) {
		if p.ID == node {
			return do(p)
		}
	}
	return fmt.Errorf("no node %q", node)
}

func (c processes) LeaderOf(ctx context.Context, set string) (string, error) {
	p, err := c.p.LeaderOf(ctx, set)
	if err != nil {
		return "", err
	}
	return p.ID, nil
}

func (c processes) Kill(node string) error       { return c.with(node, (*cluster.Process).Kill) }
func (c processes) LoseMemory(node string) error { return c.with(node, (*cluster.Process).RemoveData) }
func (c processes) Replace(node string) error    { return c.with(node, (*cluster.Process).Replace) }
func (c processes) Pause(node string) error      { return c.with(node, (*cluster.Process).Pause) }
func (c processes) Continue(node string) error   { return c.with(node, (*cluster.Process).Resume) }

func (c processes) Stop(ctx context.Context, node string) error {
	return c.with(node, func(p *cluster.Process) error { return p.Term(ctx) })
}

func (c processes) Start(ctx context.Context, node string) error {
	return c.with(node, func(p *cluster.Process) error { return p.StartReady(ctx) })
}

// ask sends an admin call to the running nodes of a Set.
func (c processes) ask(ctx context.Context, set string, call rpc.Attempt) error {
	var running []string
	for _, p := range slices.Concat(c.p.StoresOf(set), c.p.AllocsOf(set)) {
		if p.Running() {
			running = append(running, p.RPCAddr)
		}
	}
	return cluster.Ask(ctx, running, call)
}

func (c processes) Drain(ctx context.Context, node string) error {
	done := false
	err := c.with(node, func(p *cluster.Process) error {
		return c.ask(ctx, p.Set, rpc.ForwardStream((*rpc.AdminConn).Drain, &seqpb.DrainRequest{Node: p.NodeName()}, func(m *seqpb.DrainProgress) error {
			done = m.Done
			return nil
		}))
	})
	if err == nil && !done {
		return fmt.Errorf("the drain of %s has not finished", node)
	}
	return err
}

func (c processes) Undrain(ctx context.Context, node string) error {
	return c.with(node, func(p *cluster.Process) error {
		return c.ask(ctx, p.Set, rpc.ForwardUnary(new(*seqpb.UndrainReply), (*rpc.AdminConn).Undrain, &seqpb.DrainRequest{Node: p.NodeName()}))
	})
}
