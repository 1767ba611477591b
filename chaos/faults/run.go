package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// Config configures Run.
type Config struct {
	// Names lists the faults to draw from. Each must be allowed by Plan; see also NeedsMachines.
	Names []string
	Seed  uint64
	// Calm is how long the cluster is left alone between two faults; 0 means 2 s.
	Calm time.Duration
	// Count is the number of faults to inject; 0 means to continue until the context is done.
	Count  int
	Logger *zap.Logger
}

// Injecting and undoing a fault may take this long, plus three times the lease duration.
const liftTimeout = 30 * time.Second

type run struct {
	// The running context is canceled when the run ends. ctx stays valid longer, so that the last
	// fault can be cleaned up.
	running, ctx context.Context
	c            Cluster
	rec          *history.Recorder
	rng          *rand.Rand
	// The index of the Set that currently owns the keys that Cluster.Move migrates.
	half       int
	machines   Machines
	partitions int
}

// Run injects faults until the context is done, and leaves no fault active when it returns. Every
// kind is injected once before any kind is repeated.
func Run(ctx context.Context, cfg Config, c Cluster, rec *history.Recorder) error {
	cfg.Calm = cmp.Or(cfg.Calm, 2*time.Second)
	cfg.Logger = cmp.Or(cfg.Logger, zap.NewNop())
	machines, _ := c.(Machines)
	plain := slices.DeleteFunc(slices.Clone(cfg.Names), func(name string) bool { return machines != nil && NeedsMachines(name) })
	if _, skipped, err := Plan(plain, len(c.Sets())); err != nil || len(skipped) > 0 {
		return errors.Join(err, fmt.Errorf("faults that cannot be injected: %v", skipped))
	}
	r := &run{running: ctx, c: c, machines: machines, rec: rec, rng: rand.New(rand.NewPCG(cfg.Seed, 1))}
	var bag []string
	for done := 0; len(cfg.Names) > 0 && (cfg.Count == 0 || done < cfg.Count); done++ {
		if !notify.Pause(ctx, cfg.Calm) {
			break
		}
		if len(bag) == 0 {
			bag = slices.Clone(cfg.Names)
			r.rng.Shuffle(len(bag), func(i, j int) { bag[i], bag[j] = bag[j], bag[i] })
		}
		name := bag[0]
		bag = bag[1:]
		if err := r.one(kinds[slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })], cfg.Logger); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) one(k kind, logger *zap.Logger) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.running), liftTimeout+3*r.c.LeaseTTL())
	defer cancel()
	r.ctx = ctx
	node, err := k.target(r)
	if err != nil {
		return fmt.Errorf("fault %s: %w", k.name, err)
	}
	logger.Info("fault begins", zap.String("fault", k.name), zap.String("node", node))
	end := r.rec.Fault(history.Fault{Name: k.name, Node: node, Losses: k.losses, Planned: k.planned})
	err = k.inject(r, node)
	end()
	logger.Info("fault is lifted", zap.String("fault", k.name), zap.String("node", node), zap.Error(err))
	if err != nil {
		return fmt.Errorf("fault %s on %s: %w", k.name, node, err)
	}
	return nil
}
