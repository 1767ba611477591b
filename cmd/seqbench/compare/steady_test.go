package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

func TestPrefillStoresEachNameThatTheLoadUsesOnce(t *testing.T) {
	const n = 25
	var mu sync.Mutex
	counters := map[string]uint64{}
	increment := func(names []string, numbers []uint64) error {
		mu.Lock()
		defer mu.Unlock()
		for i, name := range names {
			counters[name]++
			numbers[i] = counters[name]
		}
		return nil
	}
	err := fillInBatches(t.Context(), n, 4, steadyName, func(names []string) error { return increment(names, make([]uint64, len(names))) })
	if err != nil {
		t.Fatal(err)
	}
	// Touch uses every key once, so each counter ends at 2 or more.
	load := bench.Load{FirstKey: steadyFirstKey, Keys: n, Touch: true, NoVerify: true, Callers: 1, Duration: time.Millisecond}
	if _, err := bench.Run(t.Context(), expectPrefilled(increment), load); err != nil {
		t.Fatal(err)
	}
	if len(counters) != n {
		t.Errorf("%d names exist, want %d", len(counters), n)
	}
	if err := expectPrefilled(increment)([]string{steadyName(n)}, []uint64{0}); err == nil {
		t.Error("a name that was not prefilled was accepted")
	}
}

func TestUnfinishedPrefillIsAnError(t *testing.T) {
	full := errors.New("disk full")
	if err := fillInBatches(t.Context(), 100, 1, steadyName, func([]string) error { return full }); !errors.Is(err, full) {
		t.Errorf("got %v, want the server's error", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := fillInBatches(ctx, 100, 1, steadyName, func([]string) error { return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
}

func TestRepeatedNamesOfOneUpsertGetConsecutiveNumbers(t *testing.T) {
	names := []string{"b", "a", "b", "b"}
	distinct, counts := countNames(names)
	if !slices.Equal(distinct, []string{"a", "b"}) || !slices.Equal(counts, []int64{1, 3}) {
		t.Errorf("got %v with counts %v", distinct, counts)
	}
	numbers := make([]uint64, len(names))
	shareOut(map[string]uint64{"a": 1, "b": 10}, names, numbers)
	if want := []uint64{8, 1, 9, 10}; !slices.Equal(numbers, want) {
		t.Errorf("got %v, want %v", numbers, want)
	}
}

func TestStealIsAShareOfAllCPUTimeSinceTheFirstReading(t *testing.T) {
	before := procfs.CPUStat{User: 100, Idle: 100, Steal: 100}
	after := procfs.CPUStat{User: 104, System: 1, Idle: 103, Steal: 102}
	if got := stealPercent(before, after); got != 20 {
		t.Errorf("got %v%%, want 20%%", got)
	}
	if got := stealPercent(after, after); got != 0 {
		t.Errorf("got %v%% of no time", got)
	}
}

func TestParseStoreMetrics(t *testing.T) {
	const most = `# HELP seqsvr_store_snapshots_total Snapshots taken.
seqsvr_store_flush_seconds_sum 9.5
seqsvr_store_flush_seconds_count{set="a b"} 2
seqsvr_store_snapshots_total 1
seqsvr_store_overlay_dirty_keys 1.5e+06
`
	got, err := parseStoreMetrics(most + "seqsvr_store_operations_total 1.5e+06\n")
	if want := (storeMetrics{2, 1_500_000}); got != want || err != nil {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	if _, err := parseStoreMetrics(most); err == nil {
		t.Error("a missing metric was read as 0")
	}
}

func TestFlushesAreThoseOfTheSlowestNodeDuringTheRun(t *testing.T) {
	w := storeWatch{
		first: [replicas]storeMetrics{{flushes: 5}, {flushes: 9}, {}},
		last:  [replicas]storeMetrics{{flushes: 8}, {flushes: 11}, {flushes: 4}},
	}
	if got := w.flushes(); got != 2 {
		t.Errorf("got %d flushes, want 2", got)
	}
}

func TestSteadyTableKeepsThePartsThatWereMeasured(t *testing.T) {
	r := newResults(&options{systems: []string{"seqsvr", "postgres"}, workloads: []string{steadyWorkload}, steady: steadyOptions{names: 1000}})
	r.Systems[0].Steady = &steadyResult{FullRate: 3000, FullSeconds: 120, FullP99: 15}
	r.Systems[1].Steady = &steadyResult{FullRate: 900, FullSeconds: 60}
	text := r.markdown()
	for _, want := range []string{
		"| seqsvr, without IDs | 3,000 | 120 | 15.0 |",
		"| PostgreSQL, 1 standby, without IDs | 900 | 60 | not measured |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestSteadyRefusesBadFlags(t *testing.T) {
	for _, flag := range []string{"--systems=redis", "--rounds=-1", "--names=0", "--prefill-limit=0s", "--flushes=-1"} {
		cmd := command()
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		cmd.SetArgs([]string{"--workloads=steady", "--out", t.TempDir(), flag})
		name, _, _ := strings.Cut(flag, "=")
		if err := cmd.Execute(); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v", flag, err)
		}
	}
}
