package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/chaos/faults"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/powercut"
)

// The sandboxed run and the simulation each need their own process. seqchaos starts a copy of
// itself with stageEnv set, and then reads the history that the copy saved.
const (
	stageEnv       = "SEQCHAOS_STAGE"
	stageSandbox   = "sandbox"
	stageSimulator = "simulator"

	clockFault     = "clock"
	powerLossFault = "power-loss-set"
	historyFile    = "history.jsonl"
)

// plan decides which of the requested faults can be injected into processes on this machine.
func (f *runFlags) plan() error {
	probe := sync.OnceValue(probeSandbox)
	for _, name := range f.faults {
		can, skipped, err := faults.Plan([]string{name}, f.sets)
		switch {
		case err != nil:
			return err
		case name == clockFault:
			continue
		case faults.NeedsMachines(name):
			can, skipped = []string{name}, nil
			if os.Getenv(stageEnv) != "" {
				break
			}
			err := probe()
			if err == nil && name == powerLossFault {
				err = powercut.Probe()
			}
			if err != nil {
				can, skipped = nil, []string{name + ": " + err.Error()}
			}
		}
		f.can, f.skipped = append(f.can, can...), append(f.skipped, skipped...)
	}
	return nil
}

// inject runs all stages. Requested faults that were not injected are listed in the history's
// Skipped field.
func (f *runFlags) inject(ctx context.Context, dir string, log *zap.Logger) (h *history.History, err error) {
	h = &history.History{}
	if len(f.can) > 0 || len(f.faults) == 0 {
		if h, err = f.runProcesses(ctx, dir, log); err != nil {
			return nil, err
		}
	}
	h.Seed, h.Skipped = f.seed, f.skipped
	for _, name := range f.can {
		if !slices.ContainsFunc(h.Faults, func(done history.Fault) bool { return done.Name == name }) {
			h.Skipped = append(h.Skipped, name+": the run ended before its turn; see --duration")
		}
	}
	if slices.Contains(f.faults, clockFault) {
		log.Info("simulating clock faults")
		simulated, err := f.spawn(ctx, stageSimulator, dir, child.Attr(0))
		switch {
		case ctx.Err() != nil:
			h.Skipped = append(h.Skipped, clockFault+": the run was interrupted")
		case err != nil:
			h.Skipped = append(h.Skipped, clockFault+": "+err.Error())
		default:
			h.Simulation, h.Skipped = simulated.Simulation, append(h.Skipped, simulated.Skipped...)
		}
	}
	return h, nil
}

func (f *runFlags) runProcesses(ctx context.Context, dir string, log *zap.Logger) (_ *history.History, err error) {
	if f.bin, err = f.findBinaries(ctx, dir); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(f.can, faults.NeedsMachines) {
		return f.play(ctx, dir, false, log)
	}
	attr, err := sandboxAttr()
	if err != nil {
		return nil, err
	}
	return f.spawn(ctx, stageSandbox, dir, attr)
}

func (f *runFlags) spawn(ctx context.Context, stage, dir string, attr *syscall.SysProcAttr) (*history.History, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	args := slices.Concat(os.Args[1:], []string{"--seed", strconv.FormatUint(f.seed, 10), "--bin", f.bin, "--report", dir})
	cmd := exec.CommandContext(ctx, self, args...)
	cmd.Env, cmd.Stderr, cmd.SysProcAttr = append(os.Environ(), stageEnv+"="+stage), os.Stderr, attr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	// An interrupted child that exits cleanly has still saved its history.
	if out, err := cmd.Output(); cmd.ProcessState == nil || !cmd.ProcessState.Success() {
		return nil, fmt.Errorf("the %s failed: %w %s", stage, err, out)
	}
	return history.Load(filepath.Join(dir, historyFile))
}

// simulate runs the cluster simulator with clock faults, partitions and pauses, and then exits the
// process. It runs as a Go test, because virtual time is available only in tests.
func (f *runFlags) simulate() {
	test := func(t *testing.T) {
		o := sim.Options{
			Seed: f.seed, Stores: f.stores, Allocs: f.allocs, WithID: 0.2, Repeat: 0.2,
			Duration: min(max(f.duration, 30*time.Second), 10*time.Minute),
			Faults:   sim.Faults{"clock-drift": 3, "clock-jump": 3, "partition-alloc": 2, "pause-alloc": 1, "kill-leader": 1},
		}
		if f.exact {
			o.ExactKeys, o.Faults[switchFault] = 6, 2
		}
		rep := sim.Run(t, o)
		injected := rep.Faults["clock-drift"] + rep.Faults["clock-jump"]
		h := history.History{Simulation: &history.Simulation{
			Faults: map[string]int{clockFault: injected}, Operations: rep.Operations, Violations: rep.Violations, Log: rep.Log,
		}}
		if injected == 0 {
			h.Skipped = []string{clockFault + ": the simulation drew none; try another seed"}
		}
		if err := h.Save(filepath.Join(f.report, historyFile)); err != nil {
			t.Fatal(err)
		}
	}
	os.Args = os.Args[:1]
	testing.Main(func(_, _ string) (bool, error) { return true, nil }, []testing.InternalTest{{Name: clockFault, F: test}}, nil, nil)
}
