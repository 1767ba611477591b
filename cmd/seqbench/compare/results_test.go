package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

func TestRoundsAreSummarizedAsMinimumMedianAndMaximum(t *testing.T) {
	for want, values := range map[spread][]float64{{}: nil, {7, 7, 7}: {7}, {1, 2, 90}: {90, 1, 2}, {1, 3, 90}: {4, 90, 1, 2}} {
		if got := spreadOf(values, func(x float64) float64 { return x }); got != want {
			t.Errorf("%v: got %v, want %v", values, got, want)
		}
	}
}

func TestReportedNumbersAreRoundedToThreeDigits(t *testing.T) {
	for x, want := range map[float64]string{0: "0.0", 1.26: "1.3", 99.96: "100", 1004: "1,000", 208_499: "208,000", 1_055_001: "1,060,000"} {
		if got := figure(x); got != want {
			t.Errorf("%v: got %s, want %s", x, got, want)
		}
	}
}

func TestReportShowsMediansAndTotalsAndFlagsMissingRounds(t *testing.T) {
	r := newResults(&options{systems: []string{"etcd"}, workloads: workloadNames(), rounds: 3})
	s := r.Systems[0]
	for _, rate := range []float64{9000, 2000, 1000} {
		s.add("warm", sample{PerSecond: rate})
	}
	s.add("zipf", sample{PerSecond: 500})
	s.Kills = []killResult{{Outage: 1}, {Repeated: 7, Outage: 9}, {Skipped: 2, Outage: 2}}
	for _, want := range []string{"| etcd | 2,000 | 500 (1 of 3 rounds) | not measured |", "| 3 | 7 | 2 | 0 | 2.00 s (1.00–9.00) |"} {
		if got := r.markdown(); !strings.Contains(got, want) {
			t.Errorf("want %q in\n%s", want, got)
		}
	}
}

func TestReportShowsStoreOperationsAndAnyMissedSchedule(t *testing.T) {
	r := newResults(&options{systems: []string{"seqsvr", "redis"}, workloads: []string{"users-paced"}, rounds: 3, users: 5000})
	for round, operations := range []float64{0.5, 0, 0.0002} {
		r.Systems[0].add("users-paced", sample{P999: 3, StoreOperations: &operations})
		r.Systems[1].add("users-paced", sample{P999: 4, MissedSchedule: round == 0})
	}
	for _, want := range []string{
		"5,000 users", "| seqsvr | 3.0 |\n| Redis, unsynced | 4.0 (missed the schedule) |", "| seqsvr | Many users at 20,000/s | 0.00020 |\n\n",
	} {
		if got := r.markdown(); !strings.Contains(got, want) {
			t.Errorf("want %q in\n%s", want, got)
		}
	}
}

func TestComparisonIsMarkedIncompleteIfServerIsNotInstalled(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	var stderr strings.Builder
	cmd := command()
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	if code := cli.Run(t.Context(), cmd, []string{"--systems", "etcd", "--out", dir}, &stderr); code != cli.ExitFailed || !strings.Contains(stderr.String(), "cannot run etcd") {
		t.Errorf("exit %d: %s", code, &stderr)
	}
	for ext, want := range map[string]string{"json": `"complete": false`, "md": "incomplete"} {
		if got, err := os.ReadFile(filepath.Join(dir, "comparison."+ext)); !strings.Contains(string(got), want) {
			t.Errorf("want %q in the %s file: %v\n%s", want, ext, err, got)
		}
	}
}

func TestBadFlagsAreUsageErrors(t *testing.T) {
	for _, arg := range []string{"--systems=etcd,zookeeper", "--systems=", "--workloads=hot", "--workloads=kill,loss", "--loss-duration=0s", "--rounds=0", "--users=0", "--callers=1001", "--duration=0s", "--warmup=-1s"} {
		var stderr strings.Builder
		flag, _, _ := strings.Cut(arg, "=")
		if code := cli.Run(t.Context(), command(), []string{arg}, &stderr); code != cli.ExitUsage || !strings.Contains(stderr.String(), flag) {
			t.Errorf("%s: exit %d: %s", arg, code, &stderr)
		}
	}
}
