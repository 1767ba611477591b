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
func optionsOf(t *testing.T, p part, system string, trial bool) *options {
	t.Helper()
	var o options
	if err := comparisonCommand(&o).ParseFlags(strings.Fields((&publishOptions{trial: trial}).flagsOf(p, system))); err != nil {
		t.Fatalf("%s: %v", p.name, err)
	}
	return &o
}

func TestEveryPartIsAValidComparison(t *testing.T) {
	for _, p := range parts {
		for _, trial := range []bool{false, true} {
			if err := optionsOf(t, p, strings.Join(p.systems, ","), trial).check(); err != nil {
				t.Errorf("%s: %v", p.name, err)
			}
		}
	}
}

// measuredRepository returns a repository with results in dist, which spoil may change before they are
// saved. Unreplicated Redis is the fastest system in them, followed by replicated Redis and PostgreSQL.
func measuredRepository(t *testing.T, spoil func(part string, r *results)) (root string) {
	root = t.TempDir()
	err := os.CopyFS(root, fstest.MapFS{
		pagePath:               {Data: []byte("old")},
		"README.md":            {Data: []byte("# Top\n\n## Performance\n\nold\n\n## Limits\n")},
		"docs/README.zh-CN.md": {Data: []byte("# Top\n\n## 性能\n\nold\n\n## 限制\n")},
	})
	if err == nil {
		err = saveSDKs(filepath.Join(root, "dist"), sdkOutput, "seqsvr 0", 3) // The SDKs may be measured with another build.
	}
	if err == nil {
		err = writeFile(filepath.Join(root, "dist", protocolsFile), protocolsOutput)
	}
	rates := map[string]float64{"redis": 9000, "redis-wait": 8000, "postgres": 7000, "seqsvr": 6000, "seqsvr-exact": 5000}
	maps.Copy(rates, map[string]float64{"counter-shared": 4400, "seqsvr-log": 3300, "counter-row": 2200})
	outages := map[string]float64{"redis": 0.1, "seqsvr-exact": 0.5, "etcd": 1.5}
	for _, p := range parts {
		for _, name := range p.systems {
			o := publishOptions{out: filepath.Join(root, "dist")}
			r := newResults(optionsOf(t, p, name, false))
			r.Complete, r.Flags = true, o.flagsOf(p, name)
			s := r.Systems[0]
			s.Loss = []second{{20_000, 2}, {}, {70_000, 900}}
			rate := max(rates[s.Name], 1000)
			s.Push = &pushResult{CallP50: 30000 / rate, P50: 32000 / rate, P99: 50, StartSeconds: 5, IdlePercent: 2, BytesPerKey: 300}
			s.Surge = &surgeResult{rate, []surgeLoad{{rate / 2, rate / 4}}}
			for _, w := range r.Workloads {
				s.add(w.Name, sample{PerSecond: rate, P50: 9000 / rate, P99: 2, P999: 3, MissedSchedule: s.Name == "postgres"})
			}
			if p.name == messagesPart {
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
			spoil(p.name, r)
			if err == nil {
				err = writeJSON(o.resultPath(p, name), r)
			}
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func publishFrom(t *testing.T, root string, more ...string) (code int, stderr string) {
	var b strings.Builder
	cmd := command()
	cmd.SetOut(io.Discard)
	code = cli.Run(t.Context(), cmd, append([]string{"publish", "--parts=", "--root", root, "--out", filepath.Join(root, "dist")}, more...), &b)
	return code, b.String()
}

func contents(t *testing.T, root, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestPublishedHeadlinesCompareWithThePeerThatDoesTheSameWork(t *testing.T) {
	root := measuredRepository(t, func(string, *results) {})
	var first string
	for range 2 {
		if code, stderr := publishFrom(t, root); code != 0 {
			t.Fatalf("exit %d: %s", code, stderr)
		}
		if now := contents(t, root, "README.md"); first != "" && now != first {
			t.Errorf("publishing again changed the README to:\n%s", now)
		}
		first = contents(t, root, "README.md")
	}
	headlines := []string{
		"| 6,000 | Redis 8,000 |", "| 5,000 | Redis 8,000 |", "| 3.0 ms | Redis 3.0 ms |", "| 0.50 s | Redis 3.00 s<br>etcd 1.50 s |",
	}
	for path, own := range map[string][]string{
		"README.md":                append(headlines, "# Top\n\n## Performance\n\n| Measurement", "often faster.\n\n## Limits\n"),
		"docs/README.zh-CN.md":     append(headlines, "也更快。\n\n## 限制\n"),
		"dist/surge/comparison.md": {"| seqsvr, exact space | 5,000 | 1,250 |"},
		surgePath:                  {"WAIT: 100% is 8,000 a second"},
		pagePath: {
			"| Allocate, inboxes | – | – | 54.6 | – | 11.0 |", "`Diff`, inboxes | 12.0 | – | – | – | 10.0 |", "`Diff`, inboxes | 1,580 | – |",
			"WAIT | 8,000 | 1.1 | 2.0 | 3.0 |", "| PostgreSQL, 1 standby | fell behind |", "WAIT, without IDs | 16,000 |",
			"| Fan-outs, 32 servers | 3,300 | 1,000 | 2,200 | 4,400 |", "| A lone writer | 5.0 (7.0) |", "4 servers | 30.0 (90.0) |",
			"| 2 | 3 | 5 | 4 | 3.00 s", "| Go | 15,200 |\n\n", "| seqsvr, exact space | 6.0 | 6.4 | 50.0 | 5.0 | 2.0 | 300 |",
		},
	} {
		text := strings.ReplaceAll(contents(t, root, path), "**", "")
		for _, want := range own {
			if !strings.Contains(text, want) || strings.Contains(text, "\nold\n") {
				t.Errorf("%s: want %q and no old text in:\n%s", path, want, text)
			}
		}
	}
	if chart := contents(t, root, "dist/short/comparison.svg"); !strings.Contains(chart, ">9,000<") {
		t.Errorf("the chart lacks a rate:\n%s", chart)
	}
}

func TestEachPartHasAReportInTheDefaultDirectory(t *testing.T) {
	root := measuredRepository(t, func(string, *results) {})
	if err := os.CopyFS(filepath.Join(root, resultsPath), os.DirFS("results")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(root)
	cmd := command()
	cmd.SetOut(io.Discard)
	if code := cli.Run(t.Context(), cmd, []string{"publish", "--parts="}, t.Output()); code != 0 {
		t.Fatalf("exit %d", code)
	}
	for _, p := range parts {
		var r results
		if err := readJSON(filepath.Join("dist/performance", p.name, "comparison.json"), &r); err != nil || len(r.Systems) != len(p.systems) {
			t.Errorf("%s: %d systems, want %d: %v", p.name, len(r.Systems), len(p.systems), err)
		}
	}
	if text := contents(t, root, "dist/performance/sdks/sdks.json"); !strings.Contains(text, "| SDK |") {
		t.Errorf("the SDKs' report has no table: %s", text)
	}
}

func TestNothingIsPublishedFromIncompleteOrMixedResults(t *testing.T) {
	for want, spoil := range map[string]func(*results){
		"other flags":       func(r *results) { r.Flags = "--rounds 1" },
		"is incomplete":     func(r *results) { r.Complete = false },
		"another processor": func(r *results) { r.CPU = "another processor" },
		"seqsvr 2":          func(r *results) { r.system("seqsvr-exact").Versions = []string{"seqsvr 2"} },
	} {
		root := measuredRepository(t, func(part string, r *results) {
			if part == "cloud" {
				spoil(r)
			}
		})
		if code, stderr := publishFrom(t, root); code != cli.ExitFailed || !strings.Contains(stderr, want) || contents(t, root, pagePath) != "old" {
			t.Errorf("%s: exit %d: %s", want, code, stderr)
		}
	}
}

func TestPushMayBeFromAnotherMachineButOnlyAsAWhole(t *testing.T) {
	for moved, want := range map[string]int{"": 0, "redis-wait": cli.ExitFailed} {
		root := measuredRepository(t, func(part string, r *results) {
			if part == pushPart && (moved == "" || r.Systems[0].Name == moved) {
				r.CPU = "another processor"
			}
		})
		if code, stderr := publishFrom(t, root); code != want {
			t.Errorf("%q was measured elsewhere: exit %d: %s", moved, code, stderr)
		}
	}
}

func TestThePageNamesTheMachineOfEachPart(t *testing.T) {
	root := measuredRepository(t, func(part string, r *results) {
		if part == pushPart || part == surgePart {
			r.CPU = "the processor for " + part
		}
	})
	if code, stderr := publishFrom(t, root); code != 0 {
		t.Fatalf("exit %d: %s", code, stderr)
	}
	for _, want := range []string{cpuModel(), "the processor for push", "the processor for surge"} {
		if !strings.Contains(contents(t, root, pagePath), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestNothingIsMeasuredIfAServerIsMissing(t *testing.T) {
	root := measuredRepository(t, func(string, *results) {})
	t.Setenv("PATH", t.TempDir())
	if code, stderr := publishFrom(t, root, "--parts=kills"); code != cli.ExitFailed || !strings.Contains(stderr, "cannot run") || strings.Contains(stderr, "measuring") {
		t.Errorf("exit %d: %s", code, stderr)
	}
}

// Results of an earlier machine with the same processor must not stand beside new ones.
func TestAnOutdatedResultOfSeqsvrOutdatesItsAlternatives(t *testing.T) {
	root, bin := measuredRepository(t, func(string, *results) {}), t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(bin, "seqsvr"), []byte("#!/bin/sh\necho seqsvr 2\n"), 0o755))
	// Without a system to measure, only the removal happens.
	surge := parts[slices.Index(partNames(), surgePart)]
	o := publishOptions{bin: bin, out: filepath.Join(root, "dist"), without: surge.systems}
	testenv.Must(t, o.measure(t.Context(), surgePart, io.Discard))
	if _, err := os.Stat(o.resultPath(surge, "redis-wait")); !os.IsNotExist(err) {
		t.Errorf("the result of Redis was kept: %v", err)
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

func TestBadPublishFlagsAreUsageErrors(t *testing.T) {
	root := measuredRepository(t, func(string, *results) {})
	for _, args := range []string{"--parts=all", "--without=etcd", "--without=seqsvr --trial", "--root=" + filepath.Join(root, "dist")} {
		flag, _, _ := strings.Cut(args, "=")
		if code, stderr := publishFrom(t, root, strings.Fields(args)...); code != cli.ExitUsage || !strings.Contains(stderr, flag) {
			t.Errorf("%s: exit %d: %s", args, code, stderr)
		}
	}
}

func TestPagesAreWrittenFromTheCommittedResults(t *testing.T) {
	const root = "../../.."
	f, err := (&publishOptions{out: filepath.Join(root, resultsPath)}).loadFigures()
	if err != nil {
		t.Fatalf("%v: run scripts/bench-compare publish", err)
	}
	files, err := f.render(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if contents(t, root, file.path) != file.text {
			t.Errorf("%s is outdated: run scripts/bench-compare publish --parts=", file.path)
		}
	}
}
