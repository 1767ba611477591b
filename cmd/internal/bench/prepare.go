package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
)

// These constants set the concurrency and batch size of key setup. Redis pipelines are kept short,
// because the server loads one key at a time and a long pipeline would time out.
const (
	setupWorkers = 4
	redisWorkers = 32
	redisKeys    = 100
)

func (m *measurement) prepare(ctx context.Context, stderr io.Writer) error {
	workers, chunk := setupWorkers, bulkKeys
	if m.cfg.target == targetRedis {
		workers, chunk = redisWorkers, redisKeys
	}
	if m.verify != nil {
		if err := m.eachChunk(ctx, workers, chunk, func(ctx context.Context) func([]int) error {
			into := make([]uint64, chunk)
			return func(keys []int) error { return m.readBases(ctx, keys, into) }
		}); err != nil {
			return err
		}
	}
	if err := m.checkUnused(ctx, stderr); err != nil {
		return err
	}
	if !m.cfg.touch {
		return nil
	}
	return m.eachChunk(ctx, workers, chunk, func(context.Context) func([]int) error {
		w := m.worker(m.target.bulk(), chunk)
		return func(keys []int) error {
			if w.call(keys); w.err != nil {
				return fmt.Errorf("the keys could not be touched: %s: check that the target is healthy, or leave --touch out", oneLine(w.err))
			}
			return nil
		}
	})
}

func (m *measurement) readBases(ctx context.Context, keys []int, into []uint64) error {
	if err := m.target.current(ctx, keys, into[:len(keys)]); err != nil {
		return fmt.Errorf("the counters could not be read before the run: %w: check that the target is healthy, or use --no-verify", err)
	}
	for i, k := range keys {
		m.verify.setBase(k, into[i])
	}
	m.usedBefore.Add(countUsed(into[:len(keys)]))
	return nil
}

func (m *measurement) eachChunk(ctx context.Context, atOnce, chunk int, newWork func(context.Context) func([]int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var workers sync.WaitGroup
	for range atOnce {
		workers.Go(func() {
			work := newWork(ctx)
			for ctx.Err() == nil {
				first := int(next.Add(int64(chunk))) - chunk
				if first >= m.cfg.keys {
					return
				}
				keys := make([]int, min(chunk, m.cfg.keys-first))
				for i := range keys {
					keys[i] = first + i
				}
				if err := work(keys); err != nil {
					cancel(err)
				}
			}
		})
	}
	workers.Wait()
	cause := context.Cause(ctx)
	if errors.Is(cause, context.Canceled) {
		return errInterrupted
	}
	return cause
}

var errInterrupted = errors.New("interrupted before the measurement began: there are no results")
