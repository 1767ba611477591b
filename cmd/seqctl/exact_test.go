package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

type exactCluster struct {
	*cluster.Cluster
	t   *testing.T
	ctx context.Context
	sdk *client.Client
}

func startExact(t *testing.T, o cluster.Options) exactCluster {
	testenv.Slow(t)
	t.Parallel()
	o.LeaseTTL, o.Sections = 10*time.Second, 8
	c := exactCluster{Cluster: cluster.StartFor(t, o), t: t}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	t.Cleanup(cancel)
	c.ctl("space set conv --exact")
	sdk, err := client.Dial(ctx, c.Addrs(), client.WithBudget(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { sdk.Close() })
	c.ctx, c.sdk = ctx, sdk
	return c
}

func (c exactCluster) ctl(args string) string {
	c.t.Helper()
	code, out, errs := ctl(c.Endpoints().RPC, append(strings.Fields(args), "--timeout", "1m")...)
	if code != 0 {
		c.t.Fatalf("%s: exit %d, %s%s", args, code, out, errs)
	}
	return out
}

func TestSwitchingExactModeUnderLoadCausesNoGapsOrErrors(t *testing.T) {
	c := startExact(t, cluster.Options{Allocs: 3})
	const keys, callers = 6, 12
	var stop atomic.Bool
	var calls atomic.Int64
	var wg sync.WaitGroup
	var got [callers][]int64
	defer wg.Wait()
	defer stop.Store(true)
	for i := range callers {
		wg.Go(func() {
			for key := client.Name("conv", fmt.Sprint(i%keys)); !stop.Load(); calls.Add(1) {
				var opts []client.CallOption
				if i%4 == 0 {
					opts = append(opts, client.WithRequestIDText(fmt.Sprint(i, "/", len(got[i]))))
				}
				r, err := c.sdk.Alloc(c.ctx, key, opts...)
				if err != nil || r.Discontinuity != nil {
					t.Errorf("%s: %+v, %v", key, r, err)
					return
				}
				got[i] = append(got[i], r.First)
				time.Sleep(time.Millisecond)
			}
		})
	}
	for _, exact := range []bool{false, true, true, false, false, true} {
		c.ctl(fmt.Sprint("space set conv --exact=", exact))
		for until := calls.Load() + 300; calls.Load() < until && !t.Failed(); {
			time.Sleep(5 * time.Millisecond)
		}
	}
	stop.Store(true)
	wg.Wait()
	for k := range keys {
		if !slices.IsSorted(got[k]) || !slices.IsSorted(got[k+keys]) {
			t.Errorf("key %d: a caller's numbers are out of order", k)
		}
		for i, n := range slices.Sorted(slices.Values(slices.Concat(got[k], got[k+keys]))) {
			if n != int64(i+1) {
				t.Fatalf("key %d: number %d of its callers is %d", k, i+1, n)
			}
		}
	}
}

func TestExactModeDeduplicatesAcrossRestartsMigrationsAndModeSwitches(t *testing.T) {
	c := startExact(t, cluster.Options{Sets: 2, Stores: 1, Allocs: 1})
	// Request IDs are stored and migrated in fixed-size chunks. Use enough IDs for both a full
	// chunk and a partial one.
	requests := make([]client.Request, 1500)
	for i := range requests {
		requests[i] = client.Request{Key: client.Name("conv", fmt.Sprint(i)), N: 2, RequestID: [16]byte{1}}
	}
	requests[0].RequestID = terms.NewIDSource().Next() // the stores keep generated IDs apart
	expect := func(after string, first int64, replayed bool) {
		t.Helper()
		results, err := c.sdk.AllocMany(c.ctx, requests)
		if err != nil {
			t.Fatalf("after %s: %v", after, err)
		}
		for _, r := range results {
			if r.First != first || r.Discontinuity != nil || replayed && !r.Replayed {
				t.Fatalf("after %s: %+v", after, r)
			}
		}
	}
	restart := func(set string) {
		t.Helper()
		if err := c.RestartStores(c.ctx, set, func(string) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}
	expect("the start", 1, false)
	restart("s1")
	expect("a restart", 1, true)
	c.ctl("set move --from s1 --to s2 --all --yes")
	expect("a move", 1, true)
	restart("s2")
	expect("a move and a restart", 1, true)
	c.ctl("space set conv --exact=false")
	expect("a switch", 1, true)
	for i := range requests {
		// These look like the IDs that the SDKs of 0.4.0 and of this release generate.
		requests[i].RequestID = [][16]byte{{2}, {0xe5, 1}, terms.NewIDSource().Next()}[i%3]
	}
	expect("new IDs", 3, false)
	c.ctl("space set conv --exact")
	expect("a switch back", 3, true)
}

func TestCommandsWorkOnSpaceInExactMode(t *testing.T) {
	c := startExact(t, cluster.Options{Stores: 1})
	golden(t, c.Endpoints().RPC, []struct{ args, want string }{
		{"--space conv --output json alloc a -n 3", `{"key":"a","first":1,"count":3,"prev":0,"discontinuity":false,"replayed":false}` + "\n"},
		{"--space conv --output json current a b", `{"key":"a","current":3}` + "\n" + `{"key":"b","current":0}` + "\n"},
		{"--space conv --output json advance a --to 5", `{"key":"a","before":3,"current":5,"imported":1,"raised":1,"unchanged":0,"rejected":0}` + "\n"},
		{"--space conv --output json gaps a", `{"key":"a","gaps":[{"from":4,"to":5,"cause":"advance"}]}` + "\n"},
	})
	if out := c.ctl("space add conv:name"); out != "the cluster has the exact space conv:name now\n" {
		t.Errorf("adding it again: %q", out)
	}
	for args, want := range map[string]string{
		"nope --exact":       `error: refused: there is no space "nope": see seqctl space list` + "\n",
		"conv":               "nothing to change",
		"conv --exact false": "--exact=false",
	} {
		if code, _, errs := ctl(c.Endpoints().RPC, strings.Fields("space set "+args)...); code == 0 || !strings.Contains(errs, want) {
			t.Errorf("%s: exit %d, %q", args, code, errs)
		}
	}
	key := client.Name("conv", "a")
	if r, err := c.sdk.Alloc(c.ctx, key); err != nil || r.First != 6 || r.Discontinuity == nil || r.Discontinuity.From != 4 {
		t.Fatalf("after the gap: %+v, %v", r, err)
	}
	diffs, err := c.sdk.Diff(c.ctx, []client.Mark{{Key: key, Last: 1}, {Key: key, Last: 5}})
	if err != nil || diffs[0].Exact() || !diffs[1].Exact() || diffs[1].Missing != 1 {
		t.Errorf("%+v, %v", diffs, err)
	}

	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	var seen []int64
	err = c.sdk.WatchKeys(ctx, []client.Key{key}, func(news client.KeyNews) {
		for _, r := range news.Readings {
			if seen = append(seen, r.Current); r.Current > 6 {
				cancel()
			} else if _, err := c.sdk.Alloc(c.ctx, key); err != nil {
				t.Error(err)
			}
		}
	})
	if !slices.Equal(seen, []int64{6, 7}) {
		t.Errorf("watched %v: %v", seen, err)
	}
}
