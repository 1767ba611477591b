package main

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const sdkOutput = "| SDK | Numbers per second |\n|---|--:|\n| go | 15249 |\nPASS\n"

const protocolsOutput = `BenchmarkCallCost/processors=1/space=uid/keys=1/via=grpc/op=alloc-2 3909 90000 ns/op 0 commits/op 54.62 server-µs/op
BenchmarkCallCost/processors=2/space=uid/keys=1/via=http/op=alloc-2 3909 90000 ns/op 0 commits/op 70.00 server-µs/op
BenchmarkCallCost/processors=1/space=uid/keys=1000/via=sdk/op=diff-2 146 90000 ns/op 0 commits/op 1576 server-µs/op
BenchmarkCallCost/processors=1/space=uid/keys=1/via=sdk/op=diff-2 146 90000 ns/op 0 commits/op 12.00 server-µs/op
BenchmarkRedisCost/appendonly=no/op=alloc-2 3909 90000 ns/op 11.00 server-µs/op
BenchmarkRedisCost/appendonly=no/op=read-2 3909 90000 ns/op 10.00 server-µs/op
`

// optionsOf parses a part's flags as the comparison does.
func optionsOf(t *testing.T, p part, trial bool) *options {
	t.Helper()
	var o options
	if err := comparisonCommand(&o).ParseFlags(strings.Fields((&publishOptions{trial: trial}).flagsOf(p))); err != nil {
		t.Fatalf("%s: %v", p.name, err)
	}
	return &o
}

func TestEveryPartIsAValidComparison(t *testing.T) {
	for _, p := range parts {
		if p.command != "" {
			continue
		}
		for _, trial := range []bool{false, true} {
			if err := optionsOf(t, p, trial).check(); err != nil {
				t.Errorf("%s: %v", p.name, err)
			}
		}
	}
}

// enterMeasuredRepository changes to a repository with results, which spoil may change before they are
// saved. Unreplicated Redis is the fastest system in them, followed by replicated Redis and PostgreSQL.
func enterMeasuredRepository(t *testing.T, spoil func(part string, r *results)) {
	t.Chdir(t.TempDir())
	testenv.Must(t, os.CopyFS(".", fstest.MapFS{
		pagePath:               {Data: []byte("old")},
		"README.md":            {Data: []byte("# Top\n\n## Performance\n\nold\n\n## Limits\n")},
		"docs/README.zh-CN.md": {Data: []byte("# Top\n\n## 性能\n\nold\n\n## 限制\n")},
	}))
	rates := map[string]float64{"redis": 9000, "redis-wait": 8000, "postgres": 7000, "seqsvr": 6000, "seqsvr-exact": 5000}
	maps.Copy(rates, map[string]float64{"counter-shared": 4400, "seqsvr-log": 3300, "counter-row": 2200})
	outages := map[string]float64{"redis": 0.1, "seqsvr-exact": 0.5, "etcd": 1.5}
	for _, p := range parts {
		var o publishOptions
		r := newResults(&options{})
		if p.command == "" {
			r = newResults(optionsOf(t, p, false))
		}
		r.Complete, r.Flags, r.Output = true, o.flagsOf(p), strings.Split(protocolsOutput+sdkOutput, "\n")
		for _, s := range r.Systems {
			s.Loss = []second{{20_000, 2}, {}, {70_000, 900}}
			rate := max(rates[s.Name], 1000)
			s.Push = &pushResult{CallP50: 30000 / rate, P50: 32000 / rate, P99: 50, StartSeconds: 5, IdlePercent: 2, BytesPerKey: 300}
			s.Surge = &surgeResult{rate, []surgeLoad{{rate / 2, rate / 4}}}
			for _, w := range r.Workloads {
				s.add(w.Name, sample{PerSecond: rate, P50: 9000 / rate, P99: 2, P999: 3, MissedSchedule: s.Name == "postgres"})
			}
			if p.name == "messages" {
				for _, a := range applications {
					for _, l := range a.loads {
						s.add(messageCase(a, l), sample{PerSecond: rate, P50: 5, P99: 7, CPU: 90, DatabaseCPU: 30})
					}
				}
			}
			s.Versions, s.Steady = []string{"seqsvr 1"}, &steadyResult{FullRate: rate, RequestIDs: true}
			if !s.isSeqsvr() {
				s.Steady.Baseline = &steadyResult{FullRate: 2 * rate}
			}
			if s.Name == "etcd" {
				s.Versions = []string{"etcd Version: 3.4.23"}
			}
			if s.Fault != faultNone {
				s.Kills = []killResult{{Outage: 3, Repeated: 1}, {Outage: 3, Repeated: 2, Skipped: 5, Undeclared: 4}}
			}
			if outage, ok := outages[s.Name]; ok {
				s.Kills = []killResult{{Outage: outage}}
			}
		}
		spoil(p.name, r)
		testenv.Must(t, writeJSON(o.resultPath(p), r))
	}
}

func publish(t *testing.T, more ...string) (code int, stderr string) {
	var b strings.Builder
	cmd := command()
	cmd.SetOut(io.Discard)
	cmd.SetErr(&b)
	code = cli.Run(t.Context(), cmd, append([]string{"publish", "--parts="}, more...), &b)
	return code, b.String()
}

func contents(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	testenv.Must(t, err)
	return string(text)
}

func TestPublishedHeadlinesCompareWithThePeerThatDoesTheSameWork(t *testing.T) {
	enterMeasuredRepository(t, func(string, *results) {})
	var first string
	for range 2 {
		if code, stderr := publish(t); code != 0 {
			t.Fatalf("exit %d: %s", code, stderr)
		}
		if now := contents(t, "README.md"); first != "" && now != first {
			t.Errorf("publishing again changed the README to:\n%s", now)
		}
		first = contents(t, "README.md")
	}
	headlines := []string{
		"| 6,000 | Redis 8,000 |", "| 5,000 | Redis 8,000 |", "| 0.50 s | Redis 3.00 s<br>etcd 1.50 s |",
	}
	for path, own := range map[string][]string{
		"README.md":            append(headlines, "# Top\n\n## Performance\n\n| Measurement", "often faster.\n\n## Limits\n"),
		"docs/README.zh-CN.md": append(headlines, "也更快。\n\n## 限制\n"),
		surgePath:              {"WAIT: 100% is 8,000 a second"},
		pagePath: {
			"| Allocate, inboxes | – | – | 54.6 | – | 11.0 |", "`Diff`, inboxes | 12.0 | – | – | – | 10.0 |", "`Diff`, inboxes | 1,580 | – |",
			"WAIT | 8,000 | 1.1 | 2.0 | 3.0 |", "| PostgreSQL, 1 standby | fell behind |", "WAIT, without IDs | 16,000 |",
			"| Fan-outs, 32 servers | 3,300 | 1,000 | 2,200 | 4,400 |", "| A lone writer | 5.0 (7.0) |", "4 servers | 30.0 (90.0) |",
			"| 2 | 3 | 5 | 4 | 3.00 s", "| Go | 15,200 |\n\n", "| seqsvr, exact space | 6.0 | 6.4 | 50.0 | 5.0 | 2.0 | 300 |",
		},
	} {
		text := strings.ReplaceAll(contents(t, path), "**", "")
		for _, want := range own {
			if !strings.Contains(text, want) || strings.Contains(text, "\nold\n") {
				t.Errorf("%s: want %q and no old text in:\n%s", path, want, text)
			}
		}
	}
}

func TestNothingIsPublishedFromAResultWithOtherFlags(t *testing.T) {
	enterMeasuredRepository(t, func(part string, r *results) {
		if part == "cloud" {
			r.Flags = "--rounds 1"
		}
	})
	if code, stderr := publish(t); code != cli.ExitFailed || !strings.Contains(stderr, "other flags") || contents(t, pagePath) != "old" {
		t.Errorf("exit %d: %s", code, stderr)
	}
}

func TestAFailedPartKeepsItsResultAndThePages(t *testing.T) {
	enterMeasuredRepository(t, func(string, *results) {})
	testenv.Must(t, os.Mkdir("scripts", 0o755))
	saved := contents(t, resultsPath+"/sdks.json")
	for _, script := range []string{"exit 1", "echo skipped"} {
		testenv.Must(t, os.WriteFile("scripts/bench-sdks", []byte("#!/bin/sh\n"+script+"\n"), 0o755))
		code, stderr := publish(t, "--parts=sdks")
		if code != cli.ExitFailed || !strings.Contains(stderr, "--parts sdks") || contents(t, pagePath) != "old" || contents(t, resultsPath+"/sdks.json") != saved {
			t.Errorf("%s: exit %d: %s", script, code, stderr)
		}
	}
}

func TestThePageNamesEveryMachine(t *testing.T) {
	enterMeasuredRepository(t, func(part string, r *results) {
		if part == "push" {
			r.CPU = "another processor"
		}
	})
	if code, stderr := publish(t); code != 0 {
		t.Fatalf("exit %d: %s", code, stderr)
	}
	for _, want := range []string{cpuModel(), "another processor"} {
		if !strings.Contains(contents(t, pagePath), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestNothingIsMeasuredIfAServerIsMissing(t *testing.T) {
	enterMeasuredRepository(t, func(string, *results) {})
	t.Setenv("PATH", t.TempDir())
	if code, stderr := publish(t, "--parts=kills"); code != cli.ExitFailed || !strings.Contains(stderr, "cannot run") || strings.Contains(stderr, "measuring") {
		t.Errorf("exit %d: %s", code, stderr)
	}
}

func TestBuildsWithTheSameVersionAreToldApart(t *testing.T) {
	versionOf := func(build string) string {
		bin := t.TempDir()
		if err := os.WriteFile(filepath.Join(bin, "seqsvr"), []byte("#!/bin/sh\necho seqsvr devel # "+build+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		s := &systemResults{system: system{programs: []string{"seqsvr"}}}
		if err := s.readVersions(t.Context(), &options{bin: bin}); err != nil {
			t.Fatal(err)
		}
		return s.Versions[0]
	}
	if first, again, other := versionOf("a"), versionOf("a"), versionOf("b"); first != again || first == other {
		t.Errorf("got %q and %q for one build, and %q for another", first, again, other)
	}
}

func TestOnlyTheUsersWorkloadsShareAStart(t *testing.T) {
	for workloads, want := range map[string][]roundRange{
		"users-paced,users": {{1, 2}},
		"users,new":         {{1, 1}, {2, 2}},
		"users,kill":        {{1, 1}, {2, 2}},
	} {
		o := options{rounds: 2, workloads: strings.Split(workloads, ",")}
		if got := o.roundsPerStart(); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", workloads, got, want)
		}
	}
}

func TestOneLateRoundOfThreeLeavesTheMedianLatency(t *testing.T) {
	s := &systemResults{Medians: map[string]sample{}, Samples: map[string][]sample{}}
	for _, round := range []struct {
		sample
		want string
	}{{sample{P99: 2}, "2.0"}, {sample{P99: 900, MissedSchedule: true}, fellBehind}, {sample{P99: 3}, "3.0"}} {
		s.add("paced", round.sample)
		if got := s.pacedLatency("paced", p99Of); got != round.want {
			t.Errorf("got %q, want %q", got, round.want)
		}
	}
}

func TestMistakesInPublishingAreUsageErrors(t *testing.T) {
	if code, stderr := publish(t); code != cli.ExitUsage || !strings.Contains(stderr, "root of the repository") {
		t.Errorf("in another folder: exit %d: %s", code, stderr)
	}
	enterMeasuredRepository(t, func(string, *results) {})
	if code, stderr := publish(t, "--parts=all"); code != cli.ExitUsage || !strings.Contains(stderr, "--parts") {
		t.Errorf("an unknown part: exit %d: %s", code, stderr)
	}
}

func TestPagesAreWrittenFromTheCommittedResults(t *testing.T) {
	t.Chdir("../../..")
	f, err := new(publishOptions).loadFigures()
	if err != nil {
		t.Fatalf("%v: run scripts/bench-compare publish", err)
	}
	files, err := f.render()
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if contents(t, file.path) != file.text {
			t.Errorf("%s is outdated: run scripts/bench-compare publish --parts=", file.path)
		}
	}
}
