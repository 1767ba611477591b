package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

const sdkOutput = "| SDK | Numbers per second |\n|---|--:|\n| go | 15 |\nPASS\n"

// optionsOf parses a part's flags as the comparison does.
func optionsOf(t *testing.T, p part, trial bool) *options {
	t.Helper()
	var o options
	if err := comparisonCommand(&o).ParseFlags((&publishOptions{trial: trial}).argsOf(p)); err != nil {
		t.Fatalf("%s: %v", p.name, err)
	}
	return &o
}

func TestEveryPartIsAValidComparison(t *testing.T) {
	for _, p := range parts {
		for _, trial := range []bool{false, true} {
			if err := optionsOf(t, p, trial).check(); err != nil {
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
		err = saveSDKs(filepath.Join(root, "dist", sdksPart), sdkOutput, "seqsvr 1")
	}
	rates := map[string]float64{"redis": 9000, "redis-wait": 8000, "postgres": 7000, "seqsvr": 6000, "seqsvr-exact": 5000}
	outages := map[string]float64{"redis": 0.1, "seqsvr-exact": 0.5, "etcd": 1.5}
	for _, p := range parts {
		r := newResults(optionsOf(t, p, false))
		r.Complete = true
		for _, s := range r.Systems {
			rate := max(rates[s.Name], 1000)
			for _, w := range r.Workloads {
				s.add(w.Name, sample{PerSecond: rate, P50: 1, P99: 2, P999: 3, MissedSchedule: s.Name == "postgres"})
			}
			s.Versions, s.Steady = []string{"seqsvr 1"}, &steadyResult{FullRate: rate}
			if s.Fault != faultNone {
				s.Kills = []killResult{{Outage: 3, Repeated: 1}, {Outage: 3, Repeated: 2}}
			}
			if outage, ok := outages[s.Name]; ok {
				s.Kills = []killResult{{Outage: outage}}
			}
		}
		spoil(p.name, r)
		if err == nil {
			err = r.save(filepath.Join(root, "dist", p.name))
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

func TestPublishedFiguresHaveTheirBestReplicatedPeer(t *testing.T) {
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
	headlines := []string{"| 5,000 | 7,000: PostgreSQL", "| 5,000 | 8,000: Redis, 2 replicas", "| 6,000 | 8,000: Redis, 2 replicas", "| 0.5 s | 1.5 s: etcd |"}
	for path, own := range map[string][]string{
		"README.md":            {"# Top\n\n## Performance\n\nIn", "|\n\n## Limits\n"},
		"docs/README.zh-CN.md": {"|\n\n## 限制\n"},
		pagePath: {
			"| Redis, unsynced | 9,000 | 1.0 | 2.0 | 3.0 |", "| PostgreSQL, 1 standby | 7,000 | fell behind |",
			"| NATS JetStream | 3 | 0 | 0 | 3.0 s |", "| go | 15 |\n\n",
		},
	} {
		text := contents(t, root, path)
		for _, want := range append(own, headlines...) {
			if !strings.Contains(text, want) || strings.Contains(text, "\nold\n") {
				t.Errorf("%s: want %q and no old text in:\n%s", path, want, text)
			}
		}
	}
	if chart := contents(t, root, chartPath); !strings.Contains(chart, ">9,000<") {
		t.Errorf("the chart lacks a rate:\n%s", chart)
	}
}

func TestNothingIsPublishedFromIncompleteOrMixedResults(t *testing.T) {
	for want, spoil := range map[string]func(*results){
		"cloud is incomplete": func(r *results) { r.Complete = false },
		"another processor":   func(r *results) { r.CPU = "another processor" },
		"seqsvr 2":            func(r *results) { r.system("seqsvr-exact").Versions = []string{"seqsvr 2"} },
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

func TestBadPublishFlagsAreUsageErrors(t *testing.T) {
	root := measuredRepository(t, func(string, *results) {})
	for _, args := range []string{"--parts=all", "--without=nats", "--without=seqsvr --trial", "--root=" + filepath.Join(root, "dist")} {
		flag, _, _ := strings.Cut(args, "=")
		if code, stderr := publishFrom(t, root, strings.Fields(args)...); code != cli.ExitUsage || !strings.Contains(stderr, flag) {
			t.Errorf("%s: exit %d: %s", args, code, stderr)
		}
	}
}
