package load

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	finishers        = 8
	finishRetryDelay = 20 * time.Millisecond
)

// Finish checks that every key has recovered after the faults. It allocates from each key, reads
// it, and records its gaps. In exact (gapless) spaces, it first resends the requests that never
// succeeded. It retries failed calls until ctx ends.
func Finish(ctx context.Context, rec *history.Recorder, keys []string, target Target) error {
	open := unanswered(rec.History())
	work := make(chan string, len(keys))
	for _, key := range keys {
		work <- key
	}
	close(work)
	group, ctx := errgroup.WithContext(ctx)
	for range finishers {
		log := rec.Client()
		group.Go(func() error {
			for key := range work {
				if err := finish(ctx, rec, log, key, open[key], target); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// unanswered returns the allocation requests that never succeeded, by key. It covers only exact
// (gapless) spaces.
func unanswered(h *history.History) map[string][]Request {
	open, seen := map[string][]Request{}, map[Request]bool{}
	for _, answered := range []bool{true, false} {
		for i := range h.Ops {
			o := &h.Ops[i]
			r := Request{Key: o.Key, N: o.N, ID: o.Request}
			if r.ID.IsZero() || (o.Outcome == history.OK) != answered || seen[r] || !history.InSpaces(h.Exact, o.Key) {
				continue
			}
			if seen[r] = true; !answered {
				open[o.Key] = append(open[o.Key], r)
			}
		}
	}
	return open
}

func finish(ctx context.Context, rec *history.Recorder, log *history.Log, key string, open []Request, target Target) error {
	until := func(what string, try func(context.Context) bool) error {
		for {
			callCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
			ok := try(callCtx)
			cancel()
			if ok {
				return nil
			}
			notify.Pause(ctx, finishRetryDelay)
			if ctx.Err() != nil {
				return fmt.Errorf("load: key %s: %s: %w", key, what, ctx.Err())
			}
		}
	}
	last := Request{Key: key, N: 1}
	if rec.IsExact(key) {
		binary.BigEndian.PutUint64(last.ID[8:], uint64(rec.Stamp()))
	}
	for _, r := range append(open, last) {
		if err := until("allocate", func(ctx context.Context) bool { return allocOne(ctx, log, target, r) }); err != nil {
			return err
		}
	}
	if err := until("read", func(ctx context.Context) bool { return read(ctx, log, target, []string{key}) }); err != nil {
		return err
	}
	return until("read the gap list", func(ctx context.Context) bool {
		gaps, err := target.Gaps(ctx, key)
		if err == nil {
			rec.Gaps(gaps...)
		}
		return err == nil
	})
}
