package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	killWorkload = "kill"
	killKeys     = 100
	killRate     = 5000
	// failureTimeout is how long every system that can be configured waits for a silent leader. It is
	// seqsvr's default.
	failureTimeout = 300 * time.Millisecond
	// The load runs for killLead before the server is killed, and for killTail after all keys are
	// available again.
	killLead = time.Second
	killTail = 500 * time.Millisecond
	// killTimeout is the request timeout in the kill test. It is short so that a lost request does
	// not prolong the measured outage.
	killTimeout = 500 * time.Millisecond
	// retryPause keeps failing callers from taking the processors that the failover needs.
	retryPause = 10 * time.Millisecond
)

type gapDeclarer interface {
	gaps(ctx context.Context, name string) ([]span, error)
}

var _ gapDeclarer = (*seqsvrCluster)(nil)

// killTest kills the serving process under load. If restart is set, the process is restarted
// immediately.
func killTest(ctx context.Context, box *sandbox, d deployment, restart bool, round int) (killResult, error) {
	victim, err := d.victim(ctx)
	if err != nil {
		return killResult{}, err
	}
	driver, err := d.connect(ctx, killTimeout)
	if err != nil {
		return killResult{}, err
	}
	h := newHistory()
	loadCtx, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	var faultErr error
	_, err = bench.Run(loadCtx, retrying(loadCtx, h.recording(driver)), bench.Load{
		FirstKey: 9e10, Keys: killKeys, Rate: killRate, Callers: box.callers, Seed: uint64(round),
		Warmup: killLead, Duration: 2 * awaitTimeout, NoVerify: true,
		Observe: func(<-chan struct{}) {
			defer stopLoad()
			faultErr = killAndRecover(ctx, box, victim, restart, h)
		},
	})
	if err := errors.Join(err, faultErr, ctx.Err()); err != nil {
		return killResult{}, err
	}
	declared := map[string][]span{}
	if g, ok := d.(gapDeclarer); ok {
		for name := range h.calls {
			if declared[name], err = g.gaps(ctx, name); err != nil {
				return killResult{}, err
			}
		}
	}
	return h.result(declared), nil
}

// retrying repeats a call until it succeeds or ctx ends, as seqsvr's SDK does. Otherwise the outage of
// another system would last until the load happened to choose each name again.
func retrying(ctx context.Context, d bench.Driver) bench.Driver {
	return func(names []string, numbers []uint64) error {
		for {
			if err := d(names, numbers); err == nil || !notify.Pause(ctx, retryPause) {
				return err
			}
		}
	}
}

func killAndRecover(ctx context.Context, box *sandbox, victim *process, restart bool, h *history) error {
	awaitService := func(since time.Duration) error {
		return box.await(ctx, "every name to be served", func() error {
			if n := h.servedSince(since); n < killKeys {
				return fmt.Errorf("%d of %d were served", n, killKeys)
			}
			return nil
		})
	}
	if err := awaitService(0); err != nil {
		return err
	}
	victim.kill()
	killed := h.now()
	if restart {
		if err := box.spawn(victim.ID, victim.Cmd().Path, victim.Cmd().Args[1:]...); err != nil {
			return err
		}
	}
	if err := awaitService(killed); err != nil {
		return err
	}
	notify.Pause(ctx, killTail)
	// A second outage may have begun. Wait for it to end, so that it is measured too.
	return awaitService(h.now())
}
