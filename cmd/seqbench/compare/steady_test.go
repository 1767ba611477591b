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

func TestParseDiskWritten(t *testing.T) {
	got, err := parseDiskWritten("   1  2  3  4  5  6  7  8  9 10 11\n")
	if got != 7*512 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
	if _, err := parseDiskWritten("1 2 3"); err == nil {
		t.Error("short statistics were accepted")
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
seqsvr_store_operations_total 9
seqsvr_store_overlay_dirty_keys 1.5e+06
`
	got, err := parseStoreMetrics(most + "seqsvr_store_applied_index 77\n")
	if want := (storeMetrics{2, 1, 1_500_000, 77, 9}); got != want || err != nil {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	if _, err := parseStoreMetrics(most); err == nil {
		t.Error("a missing metric was read as 0")
	}
}

func TestFlushesAreThoseOfTheSlowestNodeDuringTheRun(t *testing.T) {
	w := storeWatch{
		first: [replicas]storeMetrics{{flushes: 5}, {flushes: 9, snapshots: 1}, {}},
		last:  [replicas]storeMetrics{{flushes: 8, snapshots: 2}, {flushes: 11, snapshots: 2}, {flushes: 4, snapshots: 3}},
	}
	r := w.result()
	if !r.reached(steadyOptions{flushes: 2, snapshots: 1}) || r.reached(steadyOptions{flushes: 3}) || r.reached(steadyOptions{snapshots: 2}) {
		t.Errorf("got %+v, want 2 flushes and 1 snapshot", r)
	}
}

func TestEmptyRoundsGiveTheMeanRateAndTheMedianP99(t *testing.T) {
	var r steadyResult
	for _, round := range []emptyRound{{Rate: 300, P99: 900}, {Rate: 300, P99: 10}, {Rate: 900, P99: 20}} {
		r.addEmpty(round)
	}
	if r.EmptyRate != 500 || r.EmptyP99 != 20 {
		t.Errorf("got %v/s and a p99 of %v ms, want 500 and 20", r.EmptyRate, r.EmptyP99)
	}
}

func TestSteadyTablesKeepThePartsThatWereMeasured(t *testing.T) {
	r := newResults(&options{systems: []string{"seqsvr", "etcd", "postgres"}, workloads: []string{steadyWorkload}, steady: steadyOptions{names: 1000}})
	r.Systems[0].Steady = &steadyResult{EmptyRate: 4000, FullRate: 3000, FullSeconds: 120, EmptyP99: 10, FullP99: 15, Store: &storeResult{2, 1, 5000, 4600, 7}}
	r.Systems[1].Steady = &steadyResult{EmptyRate: 900}
	text := r.markdown()
	for _, want := range []string{
		"| seqsvr | 4,000 | 3,000 | 0.75 | 120 | 10.0 | 15.0 | 1.50 |",
		"| seqsvr | 2 | 1 | 5,000 | 4,600 | 7.0 |",
		"| etcd | 900 | not measured | not measured |",
		"| PostgreSQL, 1 standby | not measured |",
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
