package main

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// equalFigures returns results in which every figure of every system is 100.
func equalFigures(t *testing.T) *figures {
	equal := sample{PerSecond: 100, P50: 100, P99: 100, CPU: 100, DatabaseCPU: 100}
	root := measuredRepository(t, func(_ string, r *results) {
		s := r.Systems[0]
		for name := range s.Medians {
			s.Medians[name] = equal
		}
		s.Push, s.Surge = &pushResult{100, 100, 100, 100, 100, 100}, &surgeResult{100, []surgeLoad{{100, 100}}}
		s.Steady = &steadyResult{FullRate: 100, FullP99: 100, RequestIDs: s.Name != "postgres"}
		s.Kills = []killResult{{Outage: 100}}
	})
	f, err := (&publishOptions{out: filepath.Join(root, "dist")}).loadFigures()
	testenv.Must(t, err)
	return f
}

// change changes a system's medians of one workload.
func change(r *results, system, workload string, edit func(*sample)) {
	m := r.system(system).Medians[workload]
	edit(&m)
	r.system(system).Medians[workload] = m
}

func TestTheREADMEsNameEachCaseInWhichAnAlternativeIsClearlyBetter(t *testing.T) {
	faster := func(m *sample) { m.PerSecond = 125 }
	quicker := func(m *sample) { m.P50 = 80 }
	busy, lone := messageCase(manyServers, busyLoad), messageCase(loneWriter, quietLoad)
	for _, c := range []struct {
		want  string
		spoil func(f *figures)
	}{
		{"", func(*figures) {}},
		{"", func(f *figures) { change(f.Short, "etcd", "new", func(m *sample) { m.PerSecond = 124 }) }},
		{"", func(f *figures) { change(f.Short, "seqsvr", "new", faster) }},
		{"", func(f *figures) { // Redis does less than an exact space if it waits for no replica.
			change(f.Fleet, "redis-async", "users", faster)
			change(f.Fleet, "seqsvr", "users", faster)
		}},
		{"storing in one busy room (shared statements); some loads of the SQL functions (shared statements)",
			func(f *figures) { change(f.Messages, "counter-shared", busy, faster) }},
		{"a lone writer's latency (counter row)", func(f *figures) { change(f.Messages, "counter-row", lone, quicker) }},
		{"the database's CPU time (counter row, shared statements)",
			func(f *figures) { change(f.Messages, "seqsvr-log", busy, func(m *sample) { m.DatabaseCPU = 125 }) }},
		{"inboxes (segments)", func(f *figures) { change(f.Inboxes, "segments", "users-paced", quicker) }},
		{"cold conversations with request IDs (Redis)", func(f *figures) { f.Conversations.system("redis-wait").Steady.FullRate = 125 }},
		{"cold conversations without request IDs (PostgreSQL)", func(f *figures) { f.Conversations.system("postgres").Steady.FullRate = 125 }},
		{"many clients (Redis)", func(f *figures) { change(f.Fleet, "redis-wait", "users-ids", faster) }},
		{"all servers' CPU time (Redis)", func(f *figures) { change(f.Fleet, "redis-wait", "users", func(m *sample) { m.CPU = 80 }) }},
		{"few callers on one client (etcd)", func(f *figures) { change(f.Short, "etcd", "new", faster) }},
		{"latency on cloud disks (etcd)", func(f *figures) { change(f.Cloud, "etcd", "chat-paced", quicker) }},
		{"p99 latency (etcd)", func(f *figures) { change(f.Cloud, "etcd", "chat-paced", func(m *sample) { m.P99 = 80 }) }},
		{"surges (Redis)", func(f *figures) { f.Surge.system("seqsvr-exact").Surge.Loads[0].Served = 0 }},
		{"pushes (Redis)", func(f *figures) { f.Push.system("redis-wait").Push.BytesPerKey = 80 }},
		{"an exact space's failover (Redis, etcd)", func(f *figures) { f.Kills.system("seqsvr-exact").Kills[0].Undeclared = 1 }},
		{"an ordinary space's failover (Redis, etcd)", func(f *figures) { f.Kills.system("seqsvr").Kills[0].Outage = 125 }},
		{"an SDK's rate (Redis)", func(f *figures) { f.SDKs.Table = "| go | 100 | 1.00 | 14 µs | 125 | 777 | 190 µs |" }},
	} {
		f := equalFigures(t)
		c.spoil(f)
		if got := f.Losses(); got != c.want || (f.ChineseLosses() == "") != (c.want == "") {
			t.Errorf("got %q and %q, want %q", got, f.ChineseLosses(), c.want)
		}
	}
}

func TestSizingAssumesEnoughCPUForThePublishedResult(t *testing.T) {
	const root = "../../.."
	var fleet results
	testenv.Must(t, readJSON(filepath.Join(root, resultsPath, fleetPart, "seqsvr-exact.json"), &fleet))
	assumed := regexp.MustCompile(`(\d+) µs of CPU time per number`).FindStringSubmatch(contents(t, root, "docs/operate/sizing.md"))
	if used := fleet.system("seqsvr-exact").Medians["users-ids"].CPU; assumed == nil || used == 0 || used > parseFigure(assumed[1]) {
		t.Errorf("an exact space used %.0f µs per number, but docs/operate/sizing.md assumes %q", used, assumed)
	}
}
