package main

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

const prefillWorkers = 8

type prefiller interface {
	// prefill advances the counters of the steady workload's first n names to at least 1.
	prefill(ctx context.Context, n int) error
}

// steadyName returns the name that package bench gives to the steady workload's i-th key.
func steadyName(i int) string { return "bench-" + strconv.FormatUint(steadyFirstKey+uint64(i), 10) }

// fillInBatches passes each of the first n names to send once, in concurrent batches and nearly in
// key order.
func fillInBatches(ctx context.Context, n, size int, name func(int) string, send func(names []string) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next, stored atomic.Int64
	var workers sync.WaitGroup
	for range prefillWorkers {
		workers.Go(func() {
			for ctx.Err() == nil {
				first := int(next.Add(int64(size))) - size
				if first >= n {
					return
				}
				names := make([]string, min(size, n-first))
				for i := range names {
					names[i] = name(first + i)
				}
				if err := send(names); err != nil {
					cancel(err)
					return
				}
				stored.Add(int64(len(names)))
			}
		})
	}
	workers.Wait()
	if int(stored.Load()) < n {
		return fmt.Errorf("stored %d of %d names: %w", stored.Load(), n, context.Cause(ctx))
	}
	return nil
}

// expectPrefilled wraps a driver to check that no name starts at 1, which would show that the
// prefill missed it.
func expectPrefilled(d bench.Driver) bench.Driver {
	return func(names []string, numbers []uint64) error {
		if err := d(names, numbers); err != nil {
			return err
		}
		for i, n := range numbers {
			if n <= 1 {
				return fmt.Errorf("prefilled name %s got %d, want more than 1", names[i], n)
			}
		}
		return nil
	}
}
