package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

// A part runs the comparison once for each system, and fills one section of the performance page.
type part struct {
	name    string
	systems []string
	// trialFlags follow flags in a trial, and so override them.
	flags, trialFlags string
}

// The parts must fit into 40 minutes on two cores. Those with ten million keys leave out the systems
// that take longest to fill.
var parts = []part{
	{
		"inboxes", []string{"seqsvr", "redis-wait", "redis-async", "segments"},
		"--workloads users-paced,users,users-ids-paced,users-ids,loss --users 10000000 --callers 512 --rounds 3 --duration 2s --loss-duration 25s",
		"--users 20000 --rounds 1 --duration 500ms --warmup 0s --loss-duration 6s",
	},
	{
		"conversations", []string{"seqsvr-exact", "redis-wait", "postgres"},
		"--workloads steady --request-ids --names 10000000 --callers 512 --steady-duration 20s --flushes 1",
		"--names 20000 --steady-duration 2s --flushes 0",
	},
	{
		"kills", []string{"seqsvr", "seqsvr-exact", "redis-wait", "etcd"},
		"--workloads kill --callers 64 --rounds 7",
		"--rounds 1",
	},
	{
		"short", []string{"seqsvr", "seqsvr-exact", "redis-wait", "etcd", "postgres", "redis", "redis-sync", "segments"},
		"--workloads warm,chat,new --callers 64 --rounds 1 --duration 2s --warmup 1s",
		"--duration 500ms --warmup 0s",
	},
	{
		"cloud", []string{"seqsvr", "seqsvr-exact", "redis-wait", "etcd", "postgres"},
		"--workloads chat-paced,chat-ids-paced --callers 64 --rounds 1 --duration 6s --warmup 2s --round-trip 2ms --sync-time 2ms --data /dev/shm",
		"--duration 1s --warmup 0s",
	},
	{
		pushPart, []string{"seqsvr", "seqsvr-exact", "redis-wait", "redis-async"},
		"--workloads push --users 1000000 --rounds 1 --duration 10s",
		"--users 20000 --duration 500ms",
	},
	{
		surgePart, []string{"seqsvr-exact", "redis-wait"},
		"--workloads surge --callers 100 --rounds 1 --duration 8s",
		"--callers 20 --duration 500ms",
	},
	{
		fleetPart, fleetSystems,
		"--workloads users,users-ids --users 1000000 --callers 256 --clients 200 --rounds 3 --duration 3s --warmup 1s",
		"--users 20000 --clients 20 --rounds 1 --duration 500ms",
	},
	{
		// The warm-up outlasts the queue of a busy counter row, which is about two seconds long.
		messagesPart, namesOf(messageSystems),
		"--workloads messages --callers 512 --rounds 1 --duration 4s --warmup 2s --round-trip 1ms --sync-time 1ms --data /dev/shm",
		"--callers 64 --duration 1s --warmup 0s",
	},
}

// separateParts share no figure with others, so each may come from another machine or build.
var separateParts = []string{pushPart, surgePart, fleetPart, messagesPart}

const (
	messagesPart = "messages"
	pushPart     = "push"
	surgePart    = "surge"
	fleetPart    = "fleet"
	// sdksPart is measured by scripts/bench-sdks.
	sdksPart   = "sdks"
	sdksRounds = 1

	// resultsPath has the committed results.
	resultsPath = "cmd/seqbench/compare/results"
)

type publishOptions struct {
	parts, without       []string
	bin, data, out, root string
	// reports has a folder for each part, with the files of a single comparison.
	reports string
	trial   bool
	// repeat measures again what already has a result.
	repeat bool
}

func partNames() (names []string) {
	for _, p := range parts {
		names = append(names, p.name)
	}
	return append(names, protocolsPart, sdksPart)
}

func publishCommand() *cobra.Command {
	var o publishOptions
	cmd := &cobra.Command{
		Use:   "publish",
		Short: "Measure every published figure, and write the performance page, its chart and the READMEs' tables",
		Long: `Measure every published figure, and write the performance page, its chart and the
READMEs' tables. Run it as root in the repository, on an idle machine.

Each system's result is saved at once, and another run measures only what is
missing or outdated. If seqsvr is measured again in a part, so are its alternatives.
Nothing is published until all parts are complete, and from one machine and one build.
Only the parts push, surge, fleet, messages, protocols and sdks may each be from another.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.check(); err != nil {
				return err
			}
			o.repeat = cmd.Flags().Changed("parts")
			o.reports = o.out
			if !cmd.Flags().Changed("out") && !o.trial {
				o.out = filepath.Join(o.root, resultsPath)
			}
			return o.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	fs := cmd.Flags()
	fs.StringSliceVar(&o.parts, "parts", partNames(), "if given, parts to measure again; the others are read from the saved results, and all of them if this is empty")
	fs.StringVar(&o.bin, "bin", "", "directory with seqsvr and seqctl (the script builds them by default)")
	fs.StringVar(&o.data, "data", "/var/tmp", "directory for the servers' temporary data, on the disk to measure")
	fs.StringVar(&o.out, "out", "dist/performance", "directory for the parts' reports; if given, also for the results, instead of "+resultsPath)
	fs.StringVar(&o.root, "root", ".", "the repository")
	fs.BoolVar(&o.trial, "trial", false, "test the setup with tiny loads; the results and pages go to the folder trial in --out")
	fs.StringSliceVar(&o.without, "without", nil, "other systems to leave out of a trial")
	return cmd
}

func (o *publishOptions) check() error {
	if len(o.without) > 0 && !o.trial {
		return cli.Usagef("--without needs --trial: the published page shows every system")
	}
	if len(o.without) > 0 {
		others := slices.DeleteFunc(namesOf(allSystems()), func(name string) bool { return system{Name: name}.isSeqsvr() })
		if err := checkNames("without", o.without, others); err != nil {
			return err
		}
	}
	if _, err := os.Stat(filepath.Join(o.root, pagePath)); err != nil {
		return cli.Usagef("--root %s is not the repository: %v", o.root, err)
	}
	if len(o.parts) == 0 {
		return nil
	}
	return checkNames("parts", o.parts, partNames())
}

func (o *publishOptions) run(ctx context.Context, stdout, progress io.Writer) error {
	target := o.root
	if o.trial {
		o.out = filepath.Join(o.out, "trial")
		o.reports, target = o.out, o.out
	}
	if err := o.checkPrograms(ctx, progress); err != nil {
		return err
	}
	// A failed part does not stop the others, which take long. Loading the results reports it.
	var failed []string
	for _, name := range partNames() {
		if !slices.Contains(o.parts, name) {
			continue
		}
		fmt.Fprintf(progress, "measuring %s\n", name)
		began := time.Now()
		if err := o.measure(ctx, name, progress); ctx.Err() != nil {
			return fmt.Errorf("interrupted in the part %s: nothing is published", name)
		} else if err != nil {
			fmt.Fprintf(progress, "warning: %s: %v\n", name, err)
			failed = append(failed, name)
		}
		fmt.Fprintf(progress, "%s took %v\n", name, time.Since(began).Round(time.Second))
	}
	if len(failed) > 0 {
		return fmt.Errorf("nothing is published: %s failed: run publish without --parts to measure what is missing", strings.Join(failed, ","))
	}
	figures, err := o.loadFigures()
	if err != nil {
		return fmt.Errorf("nothing is published: %w", err)
	}
	if err := figures.saveReports(o.reports); err != nil {
		return err
	}
	files, err := figures.render(os.DirFS(o.root))
	if err != nil {
		return err
	}
	for _, f := range files {
		path := filepath.Join(target, f.path)
		if err := writeFile(path, f.text); err != nil {
			return err
		}
		fmt.Fprintln(stdout, "wrote", path)
	}
	return nil
}

// checkPrograms finds a missing server before any time is spent, and prints the versions to be measured.
func (o *publishOptions) checkPrograms(ctx context.Context, progress io.Writer) error {
	var needed []*systemResults
	for _, s := range allSystems() {
		if slices.ContainsFunc(parts, func(p part) bool { return slices.Contains(o.parts, p.name) && slices.Contains(o.systemsOf(p), s.Name) }) {
			needed = append(needed, &systemResults{system: s})
		}
	}
	for _, s := range needed {
		if err := s.readVersions(ctx, &options{bin: o.bin}); err != nil {
			return err
		}
	}
	for _, version := range versionsOf(needed) {
		fmt.Fprintln(progress, "using", version)
	}
	return nil
}

// measure runs what a part lacks. A system that fails does not stop the others.
func (o *publishOptions) measure(ctx context.Context, name string, progress io.Writer) error {
	built := &systemResults{system: system{programs: []string{"seqsvr"}}}
	if err := built.readVersions(ctx, &options{bin: o.bin}); err != nil {
		return err
	}
	here := thisMachine(built.Versions[0])
	switch name {
	case protocolsPart:
		return o.measureProtocols(ctx, here, progress)
	case sdksPart:
		return o.measureSDKs(ctx, here, progress)
	}
	p := parts[slices.Index(partNames(), name)]
	// If seqsvr is measured again, so are its alternatives, because two virtual machines with the same processor
	// can differ severalfold in speed. An older result must not stand in for a failed run either.
	if _, err := o.loadResult(p, p.systems[0], here); err != nil || o.repeat {
		if err := os.RemoveAll(filepath.Join(o.out, name)); err != nil {
			return err
		}
	}
	var failures error
	for _, system := range o.systemsOf(p) {
		if _, err := o.loadResult(p, system, here); err == nil {
			fmt.Fprintf(progress, "keeping %s\n", o.resultPath(p, system))
		} else if err := o.measureSystem(ctx, p, system, progress); err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", system, err))
		}
	}
	return failures
}

// measureSystem uses a process of its own, because the delays need their own network namespace.
func (o *publishOptions) measureSystem(ctx context.Context, p part, system string, progress io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "bench-compare-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	r := &results{Flags: o.flagsOf(p, system)}
	paths := []string{"--bin", o.bin, "--data", o.data, "--out", dir, "--functions", filepath.Join(o.root, functionsPath)}
	cmd := gentleCommand(ctx, self, slices.Concat(paths, strings.Fields(r.Flags))...)
	cmd.Stderr = progress
	if err := cmd.Run(); err != nil {
		return err
	}
	if err := readJSON(filepath.Join(dir, "comparison.json"), r); err != nil {
		return err
	}
	return writeJSON(o.resultPath(p, system), r)
}

func (o *publishOptions) systemsOf(p part) []string {
	return slices.DeleteFunc(slices.Clone(p.systems), func(name string) bool { return slices.Contains(o.without, name) })
}

func (o *publishOptions) flagsOf(p part, system string) string {
	flags := "--systems " + system + " " + p.flags
	if o.trial {
		flags += " " + p.trialFlags
	}
	return flags
}

func (o *publishOptions) measureSDKs(ctx context.Context, here origin, progress io.Writer) error {
	var saved sdkResults
	path := filepath.Join(o.out, sdksFile)
	if !o.repeat && readJSON(path, &saved) == nil && saved.Origin == here {
		fmt.Fprintf(progress, "keeping %s\n", path)
		return nil
	}
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	script, err := filepath.Abs(filepath.Join(o.root, "scripts/bench-sdks"))
	if err != nil {
		return err
	}
	cmd, err := o.commandWithBinaries(ctx, script, strconv.Itoa(sdksRounds))
	if err != nil {
		return err
	}
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = io.MultiWriter(&output, progress), progress
	if err := cmd.Run(); err != nil {
		return err
	}
	return saveSDKs(o.out, output.String(), here.Version, sdksRounds)
}

// commandWithBinaries returns a command whose tests run the binaries that are being measured.
func (o *publishOptions) commandWithBinaries(ctx context.Context, program string, args ...string) (*exec.Cmd, error) {
	cmd := gentleCommand(ctx, program, args...)
	if o.bin == "" {
		return cmd, nil
	}
	bin, err := filepath.Abs(o.bin)
	cmd.Env = append(cmd.Environ(), "SEQSVR_BIN="+bin)
	return cmd, err
}

// gentleCommand returns a command that can stop its servers and remove their data when ctx ends.
func gentleCommand(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	return cmd
}

func writeFile(path, text string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0o644)
}
