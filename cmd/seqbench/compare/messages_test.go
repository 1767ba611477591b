package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	code := m.Run()
	testenv.RemoveBinaries()
	os.Exit(code)
}

func TestEveryAcknowledgedMessageMustBeStoredOnce(t *testing.T) {
	first, second := messageRow{"a", "m1"}, messageRow{"b", "m1"}
	sent := []sentMessage{{rows: []messageRow{first, second}, numbers: []uint64{4, 9}}}
	if err := checkStoredOnce(sent, []storedRow{{second, 9}, {first, 4}}); err != nil {
		t.Errorf("a correct table is refused: %v", err)
	}
	for want, stored := range map[string][]storedRow{
		"1 acknowledged messages are not stored": {{first, 4}},
		"m1 in a is stored twice":                {{first, 4}, {first, 5}, {second, 9}},
		"acknowledged as 9, but is stored as 8":  {{first, 4}, {second, 8}},
		"m2 in a is stored twice, or was never":  {{first, 4}, {second, 9}, {messageRow{"a", "m2"}, 5}},
	} {
		if err := checkStoredOnce(sent, stored); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestOnlyMessagesThatEndInTheMeasuredTimeCount(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	sent := []sentMessage{
		{began: at(0), ended: at(999)}, {began: at(990), ended: at(1000)}, {began: at(2000), ended: at(2030)}, {began: at(100), ended: at(5000)},
	}
	from := meters{at(1000), time.Second, 2 * time.Second}
	until := meters{at(5000), from.primary + time.Millisecond, from.allServers + 3*time.Millisecond}
	want := sample{PerSecond: 0.5, P50: 30, P99: 30, P999: 30, CPU: 1500, DatabaseCPU: 500}
	if got, err := summarizeMessages(sent, from, until); err != nil || got != want {
		t.Errorf("got %+v, want %+v: %v", got, want, err)
	}
	if _, err := summarizeMessages(sent[:1], from, until); err == nil {
		t.Error("a run without a measured message has a result")
	}
}

func TestAFailedCallIsRepeatedAndCountedButNotForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pauses = int(messageTimeout / waitPause)
		for failing, wantError := range map[int]bool{0: false, pauses: false, pauses + 1: true} {
			m, calls := sentMessage{began: time.Now()}, 0
			err := m.deliver(t.Context(), func([]messageRow, []uint64) error {
				if calls++; calls <= failing {
					return errors.New("busy")
				}
				return nil
			})
			summary, _ := summarizeMessages([]sentMessage{m}, meters{}, meters{at: time.Now()})
			if (err != nil) != wantError || summary.RepeatedCalls != calls-1 {
				t.Errorf("%d failures: %v after %d calls, of which %d count as repeated", failing, err, calls, summary.RepeatedCalls)
			}
		}
	})
}

func TestMessagesAreRefusedWithFlagsOfOtherWorkloads(t *testing.T) {
	for flags, want := range map[string]string{
		"--workloads messages,warm":                    "run it alone",
		"--workloads messages --systems etcd":          "want one or more of seqsvr-log",
		"--workloads messages --clients 2":             "has its own clients",
		"--workloads messages --callers 31":            "each of its 32 servers",
		"--workloads warm --systems seqsvr,seqsvr-sql": "--systems",
	} {
		var o options
		testenv.Must(t, comparisonCommand(&o).ParseFlags(strings.Fields(flags)))
		if err := o.check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", flags, err, want)
		}
	}
}

// realOptions returns options that start this tree's binaries.
func realOptions(t *testing.T, flags string) *options {
	var o options
	testenv.Must(t, comparisonCommand(&o).ParseFlags(strings.Fields(flags)))
	o.bin, o.start = testenv.Binaries(t, "seqsvr", "seqctl"), (*exec.Cmd).Start
	o.data, o.out, o.functions = "/dev/shm", t.TempDir(), filepath.Join("../../..", functionsPath)
	return &o
}

// For a minute after a switch, calls with request IDs take a detour, which the benchmark must not measure.
func TestTheExactSpacesWereNeverSwitched(t *testing.T) {
	testenv.Slow(t)
	box, err := newSandbox(realOptions(t, ""))
	testenv.Must(t, err)
	defer box.close()
	running, _, err := system{start: startSeqsvrExact}.startServing(t.Context(), box)
	testenv.Must(t, err)
	for _, name := range []string{"uid", space} {
		if s, ok := running.(*seqsvrCluster).sdk.Routes().Space(name); !ok || !s.Exact || s.SwitchedMS != 0 {
			t.Errorf("the space %s is %+v", name, s)
		}
	}
}

func TestEveryWayStoresTheMessagesOfEveryLoad(t *testing.T) {
	testenv.Long(t)
	testenv.NeedPrograms(t, "postgres", "initdb")
	o := realOptions(t, "--callers 32 --warmup 0s --duration 100ms")
	for _, s := range messageSystems {
		t.Run(s.Name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			box, err := newSandbox(o)
			testenv.Must(t, err)
			defer box.close()
			backend, err := startChatBackend(ctx, box, s.isSeqsvr())
			testenv.Must(t, err)
			testenv.Must(t, backend.withServers(ctx, fewServers, s.newSender, func(servers []messageSender) error {
				for _, load := range messageLoads {
					run := &messageRun{backend: backend, servers: servers, load: load, prefix: load.name}
					if sent, _, _, err := run.store(ctx, o.callers, 1); err != nil || len(sent) == 0 {
						t.Errorf("%s: %d messages were stored: %v", load.name, len(sent), err)
					}
				}
				return nil
			}))
		})
	}
}
