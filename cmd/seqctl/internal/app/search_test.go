package app

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// probeByName lets a node behave as its address says.
func probeByName(probes *atomic.Int32) probe {
	return func(ctx context.Context, addr string) bool {
		probes.Add(1)
		delay := time.Millisecond
		switch kind, _, _ := strings.Cut(addr, "-"); kind {
		case "down":
			return false
		case "hung":
			delay = time.Hour
		case "busy":
			delay = 900 * time.Millisecond
		case "slow":
			delay = 200 * time.Millisecond
		}
		select {
		case <-time.After(delay):
			return true
		case <-ctx.Done():
			return false
		}
	}
}

func nodes(kind string, count int) (addrs []string) {
	for i := range count {
		addrs = append(addrs, fmt.Sprintf("%s-%d", kind, i))
	}
	return addrs
}

func TestSearchDoesNotDependOnTheNumberOfAddresses(t *testing.T) {
	healthy := nodes("ok", 150)
	for name, c := range map[string]struct {
		addrs      []string
		first      string
		within     time.Duration
		probesMost int32
	}{
		"all work":              {healthy, "ok-0", time.Millisecond, 1},
		"the first is slow":     {slices.Concat(nodes("slow", 1), healthy), "slow-0", 200 * time.Millisecond, 1},
		"the first are down":    {slices.Concat(nodes("down", 3), healthy), "ok-0", time.Millisecond, 4},
		"a later one hangs":     {slices.Concat(healthy, nodes("hung", 1)), "ok-0", time.Millisecond, 1},
		"the first hangs":       {slices.Concat(nodes("hung", 1), healthy), "ok-0", 501 * time.Millisecond, 7},
		"most hang":             {slices.Concat(nodes("hung", 149), healthy[:1]), "ok-0", time.Second, 150},
		"all hang":              {nodes("hung", 150), "hung-0", 2500 * time.Millisecond, 150},
		"only a busy one works": {slices.Concat(nodes("hung", 149), nodes("busy", 1)), "busy-0", 1650 * time.Millisecond, 150},
		"the order is the key":  {slices.Concat(nodes("hung", 1), nodes("slow", 1), healthy), "slow-0", time.Second, 7},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := New(io.Discard, io.Discard)
				a.Timeout = DefaultTimeout
				var probes atomic.Int32
				began := time.Now()
				got := a.workingFirst(t.Context(), c.addrs, a.firstPatience(), probeByName(&probes))
				if took := time.Since(began); got[0] != c.first || took > c.within || probes.Load() > c.probesMost {
					t.Errorf("found %s after %v and %d probes", got[0], took, probes.Load())
				}
				if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(c.addrs))) {
					t.Errorf("the addresses have changed: %v", got)
				}
			})
		})
	}
}

func TestHungNodeCostsACommandOneWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(io.Discard, io.Discard)
		a.Timeout = DefaultTimeout
		addrs := slices.Concat(nodes("hung", 3), nodes("ok", 3))
		var probes atomic.Int32
		a.workingFirst(t.Context(), addrs, a.firstPatience(), probeByName(&probes))
		began := time.Now()
		got := a.workingFirst(t.Context(), addrs, a.firstPatience(), probeByName(&probes))
		if took := time.Since(began); took > time.Millisecond || !slices.Equal(got, slices.Concat(addrs[3:], addrs[:3])) {
			t.Errorf("the second search took %v, and found %v", took, got)
		}
	})
}

func TestShortTimeoutDoesNotPassOverADistantNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(io.Discard, io.Discard)
		a.Timeout = time.Second
		addrs := slices.Concat(nodes("slow", 1), nodes("ok", 1))
		if got := a.workingFirst(t.Context(), addrs, a.firstPatience(), probeByName(new(atomic.Int32))); !slices.Equal(got, addrs) {
			t.Errorf("found %v", got)
		}
	})
}

func TestLongTimeoutReachesServersThatConnectSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(io.Discard, io.Discard)
		a.Servers, a.Timeout = nodes("distant", 3), time.Minute
		ctx, cancel := context.WithTimeout(t.Context(), a.Timeout)
		defer cancel()
		_, err := a.reachBy(ctx, func(ctx context.Context, _ string) error {
			notify.Pause(ctx, 8*time.Second)
			return ctx.Err()
		})
		if err != nil {
			t.Error(err)
		}
	})
}
