package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

// A part is one run on one machine, and fills one section of the performance page. It is a comparison of its
// systems, or else a command of its own.
type part struct {
	name, command string
	systems       []string
	// trialFlags follow flags in a trial, and so override them.
	flags, trialFlags string
}

// The parts must fit into 40 minutes on two cores. Those with ten million keys leave out the systems
// that take longest to fill.
var parts = []part{
	{
		"inboxes", "", []string{"seqsvr", "redis-wait", "redis-async", "segments"},
		"--workloads users-paced,users,users-ids-paced,users-ids,loss --users 10000000 --callers 512 --rounds 3 --duration 2s --loss-duration 25s",
		"--users 20000 --rounds 1 --duration 500ms --warmup 0s --loss-duration 6s",
	},
	{
		"conversations", "", []string{"seqsvr-exact", "redis-wait", "postgres"},
		"--workloads steady --request-ids --names 10000000 --callers 512 --steady-duration 20s --flushes 1",
		"--names 20000 --steady-duration 2s --flushes 0",
	},
	{
		"kills", "", []string{"seqsvr", "seqsvr-exact", "redis-wait", "etcd"},
		"--workloads kill --callers 64 --rounds 7",
		"--rounds 1",
	},
	{
		"short", "", []string{"seqsvr", "seqsvr-exact", "redis-wait", "etcd", "postgres", "redis", "redis-sync", "segments"},
		"--workloads warm,chat,new --callers 64 --rounds 1 --duration 2s --warmup 1s",
		"--duration 500ms --warmup 0s",
	},
	{
		"cloud", "", []string{"seqsvr", "seqsvr-exact", "redis-wait", "etcd", "postgres"},
		"--workloads chat-paced,chat-ids-paced --callers 64 --rounds 1 --duration 6s --warmup 2s --round-trip 2ms --sync-time 2ms --data /dev/shm",
		"--duration 1s --warmup 0s",
	},
	{
		"push", "", []string{"seqsvr", "seqsvr-exact", "redis-wait", "redis-async"},
		"--workloads push --users 1000000 --rounds 1 --duration 10s",
		"--users 20000 --duration 500ms",
	},
	{
		"surge", "", []string{"seqsvr-exact", "redis-wait"},
		"--workloads surge --callers 100 --rounds 1 --duration 8s",
		"--callers 20 --duration 500ms",
	},
	{
		"fleet", "", fleetSystems,
		"--workloads users,users-ids --users 1000000 --callers 256 --clients 200 --rounds 3 --duration 3s --warmup 1s",
		"--users 20000 --clients 20 --rounds 1 --duration 500ms",
	},
	{
		// The warm-up outlasts the queue of a busy counter row, which is about two seconds long.
		"messages", "", namesOf(messageSystems),
		"--workloads messages --callers 512 --rounds 1 --duration 4s --warmup 2s --round-trip 1ms --sync-time 1ms --data /dev/shm",
		"--callers 64 --duration 1s --warmup 0s",
	},
	{"protocols", "go test ./node/cluster/costs", nil, "-run ^$ -bench . -benchtime 500ms", "-benchtime 10x"},
	{"sdks", "scripts/bench-sdks", nil, "1", ""},
}

// These paths are relative to the repository.
const (
	resultsPath = "cmd/seqbench/compare/results"
	trialPath   = "dist/trial"
)

type publishOptions struct {
	parts     []string
	bin, data string
	trial     bool
}

func partNames() (names []string) {
	for _, p := range parts {
		names = append(names, p.name)
	}
	return names
}

func publishCommand() *cobra.Command {
	var o publishOptions
	cmd := &cobra.Command{
		Use:   "publish",
		Short: "Measure every published figure, and write the performance page, its charts and the READMEs' tables",
		Long: `Measure every published figure, and write the performance page, its charts and the
READMEs' tables. Run it as root in the repository, on an idle machine.

Each part's result is saved as soon as the part is complete.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.check(cmd.Context()); err != nil {
				return err
			}
			return o.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	fs := cmd.Flags()
	fs.StringSliceVar(&o.parts, "parts", partNames(), "parts to measure; the others are read from the saved results")
	fs.StringVar(&o.bin, "bin", "", "directory with seqsvr and seqctl (the script builds them by default)")
	fs.StringVar(&o.data, "data", "/var/tmp", "directory for the servers' temporary data, on the disk to measure")
	fs.BoolVar(&o.trial, "trial", false, "test the setup with tiny loads; the results and pages go to "+trialPath)
	return cmd
}

func (o *publishOptions) selected() []part {
	return slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return !slices.Contains(o.parts, p.name) })
}

// check also finds a missing server before any time is spent.
func (o *publishOptions) check(ctx context.Context) error {
	if _, err := os.Stat(pagePath); err != nil {
		return cli.Usagef("run this in the root of the repository: %v", err)
	}
	if len(o.parts) == 0 {
		return nil
	}
	if err := checkNames("parts", o.parts, partNames()); err != nil {
		return err
	}
	for _, p := range o.selected() {
		for _, s := range newResults(&options{systems: p.systems}).Systems {
			if err := s.readVersions(ctx, &options{bin: o.bin}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (o *publishOptions) run(ctx context.Context, stdout, progress io.Writer) error {
	// A failed part does not stop the others, which take long.
	var failed []string
	for _, p := range o.selected() {
		fmt.Fprintf(progress, "measuring %s\n", p.name)
		began := time.Now()
		if err := o.measure(ctx, p, progress); err != nil {
			fmt.Fprintf(progress, "warning: %s: %v\n", p.name, err)
			failed = append(failed, p.name)
		}
		fmt.Fprintf(progress, "%s took %v\n", p.name, time.Since(began).Round(time.Second))
	}
	if len(failed) > 0 {
		return fmt.Errorf("nothing is published: measure the rest with --parts %s", strings.Join(failed, ","))
	}
	figures, err := o.loadFigures()
	if err != nil {
		return fmt.Errorf("nothing is published: %w", err)
	}
	files, err := figures.render()
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := writeFile(o.target(f.path), f.text); err != nil {
			return err
		}
		fmt.Fprintln(stdout, "wrote", o.target(f.path))
	}
	return nil
}

// target returns where a file of the repository is written.
func (o *publishOptions) target(path string) string {
	if o.trial {
		return filepath.Join(trialPath, path)
	}
	return path
}

func (o *publishOptions) resultPath(p part) string {
	return o.target(filepath.Join(resultsPath, p.name+".json"))
}

func (o *publishOptions) flagsOf(p part) string {
	flags := p.flags
	if p.command == "" {
		flags = "--systems " + strings.Join(p.systems, ",") + " " + flags
	}
	if o.trial {
		flags += " " + p.trialFlags
	}
	return flags
}

// measure runs a part and saves its result. Even a comparison has a process of its own, because the delays
// need their own network namespace.
func (o *publishOptions) measure(ctx context.Context, p part, progress io.Writer) error {
	dir, err := os.MkdirTemp("", "bench-compare-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	command := strings.Fields(p.command)
	if p.command == "" {
		command = []string{"/proc/self/exe", "--bin", o.bin, "--data", o.data, "--out", dir}
	}
	r := newResults(&options{})
	r.Flags = o.flagsOf(p)
	cmd := gentleCommand(ctx, command[0], append(command[1:], strings.Fields(r.Flags)...)...)
	if o.bin != "" { // Tests then run the binaries that are being measured.
		bin, err := filepath.Abs(o.bin)
		if err != nil {
			return err
		}
		cmd.Env = append(cmd.Environ(), "SEQSVR_BIN="+bin)
	}
	var output strings.Builder
	cmd.Stdout, cmd.Stderr = io.MultiWriter(&output, progress), progress
	if err := cmd.Run(); err != nil {
		return err
	}
	if p.command != "" {
		r.Complete, r.Output = true, strings.Split(strings.TrimSpace(output.String()), "\n")
		if r.SDKTable() == "" && !slices.ContainsFunc(r.Output, callCostLine.MatchString) {
			return fmt.Errorf("%s printed no figures", p.command) // A skipped benchmark exits with status 0.
		}
	} else if err := readJSON(filepath.Join(dir, "comparison.json"), r); err != nil {
		return err
	}
	return writeJSON(o.resultPath(p), r)
}

// gentleCommand returns a command that can stop its servers and remove their data when ctx ends.
func gentleCommand(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	return cmd
}
