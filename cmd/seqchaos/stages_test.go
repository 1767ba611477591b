package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/testkit/powercut"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	defer testenv.RemoveBinaries()
	m.Run()
}

func TestFaultThatCannotBeInjectedMakesTheRunIncomplete(t *testing.T) {
	t.Setenv("PATH", "")
	for _, fault := range []string{"partition", "disk-full", powerLossFault, "migrate"} {
		dir := t.TempDir()
		for _, args := range [][]string{
			{"--faults", fault, "--report", dir, "--log-level", "error"},
			{"check", filepath.Join(dir, historyFile)},
		} {
			code, out, errs := run(append(args, "--output", "table")...)
			if code != 1 || !strings.Contains(out, "INCOMPLETE") || !strings.Contains(errs, fault) {
				t.Errorf("%v: exit %d\n%s\n%s", args, code, out, errs)
			}
		}
	}
}

func TestCheckCommandFailsIfSimulatorFoundViolation(t *testing.T) {
	path := filepath.Join(t.TempDir(), historyFile)
	h := history.History{Skipped: []string{"migrate: one Set"}, Simulation: &history.Simulation{Violations: []string{"7 was issued twice"}}}
	if err := h.Save(path); err != nil {
		t.Fatal(err)
	}
	if code, out, errs := run("check", path, "--output", "table"); code != 1 || !strings.Contains(out, "VIOLATED") || !strings.Contains(errs, "issued twice") {
		t.Errorf("exit %d\n%s\n%s", code, out, errs)
	}
}

func TestChaosRunInjectsRequestedFaults(t *testing.T) {
	testenv.Long(t)
	// A lease that ran out on a busy machine would cause gaps that no injected fault explains.
	const longLease = "--lease-ttl=4s"
	bin := testenv.Binaries(t, "seqchaos", "storesvr", "allocsvr")
	seed := fmt.Sprint("--seed=", testenv.Seed(1))
	t.Run("exact", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		cmd := exec.Command(filepath.Join(bin, "seqchaos"), "--exact", "--faults=lose-alloc", "--duration=6s", "--keys=30", seed, "--rate=20", longLease, "--report", dir)
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		var r check.Report
		if err != nil || json.Unmarshal(out, &r) != nil || r.ExactKeys != 10 || r.Faults[switchFault] == 0 {
			t.Errorf("%v: %s", err, out)
		}
		if code, out, errs := run("check", filepath.Join(dir, historyFile), "--output", "table"); code != 0 || !strings.Contains(out, "keys checked for 1..n  10") {
			t.Errorf("the saved history: exit %d\n%s\n%s", code, out, errs)
		}
	})
	noSandbox := probeSandbox()
	t.Run(powerLossFault, func(t *testing.T) {
		if err := errors.Join(noSandbox, powercut.Probe()); err != nil {
			t.Skip(err)
		}
		t.Parallel()
		cmd := exec.Command(filepath.Join(bin, "seqchaos"), "--exact", "--faults", powerLossFault, "--duration=4s", "--keys=30", seed, "--rate=20", longLease, "--report", t.TempDir())
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		var r check.Report
		if err != nil || json.Unmarshal(out, &r) != nil || r.ExactKeys != 10 || r.Faults[powerLossFault] == 0 {
			t.Errorf("%v: %s", err, out)
		}
	})
	for _, tc := range []struct {
		fault, duration string
		injected        bool
	}{
		{"partition", "4s", true}, {"disk-full", "4s", true}, {"power-loss-leader", "4s", true}, {"clock", "1s", true}, {"drain", "1s", false},
	} {
		t.Run(tc.fault, func(t *testing.T) {
			if noSandbox != nil {
				t.Skip(noSandbox)
			}
			t.Parallel()
			cmd := exec.Command(filepath.Join(bin, "seqchaos"), "--faults", tc.fault, "--duration", tc.duration, seed, "--rate=20", longLease, "--report", t.TempDir())
			cmd.Stderr = os.Stderr
			out, err := cmd.Output()
			var r check.Report
			if json.Unmarshal(out, &r) != nil || (err == nil) != tc.injected || r.Incomplete == tc.injected || (r.Faults[tc.fault] > 0) != tc.injected {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}
