package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

// callTimeout is long so that a stall shows as latency rather than as a failure.
const callTimeout = 20 * time.Second

// ownTests follow the workloads of a round.
var ownTests = []string{killWorkload, lossWorkload, pushWorkload, surgeWorkload}

// compare runs all rounds. A failure does not stop the other systems, but makes the run incomplete.
func compare(ctx context.Context, o *options, stdout, progress io.Writer) error {
	r := newResults(o)
	if err := r.save(o.out); err != nil {
		return err
	}
	problem := func(what string, err error) {
		r.Problems = append(r.Problems, what+": "+strings.ReplaceAll(err.Error(), "\n", "; "))
		fmt.Fprintf(progress, "warning: %s: %v\n", what, err)
	}
	var installed []*systemResults
	for _, s := range r.Systems {
		if err := s.readVersions(ctx, o); err != nil {
			problem(s.Name, fmt.Errorf("%w: install it, or omit the system from --systems", err))
			continue
		}
		installed = append(installed, s)
	}
	// Results are saved after every step, so that they outlive a crash of this program.
	step := func(what string, run func(log func(string)) error) {
		if ctx.Err() != nil {
			return
		}
		err := run(func(text string) {
			fmt.Fprintf(progress, "%5.1fs %s: %s\n", time.Since(r.Started).Seconds(), what, text)
		})
		if err != nil && ctx.Err() == nil {
			problem(what, err)
		}
		if err := r.save(o.out); err != nil {
			problem(what, err)
		}
	}
	if len(r.Workloads) > 0 || slices.ContainsFunc(ownTests, o.runs) {
		order := slices.Clone(installed)
		for _, rounds := range o.roundsPerStart() {
			for _, s := range order {
				step(fmt.Sprintf("%s, %s", s.Name, rounds), func(log func(string)) error { return s.runRounds(ctx, o, r.Workloads, rounds, log) })
			}
			slices.Reverse(order)
		}
	}
	if o.runs(messagesWorkload) {
		order := slices.Clone(installed)
		for round := 1; round <= o.rounds; round++ {
			for _, s := range order {
				step(fmt.Sprintf("%s, round %d", s.Name, round), func(log func(string)) error { return s.runMessages(ctx, o, round, log) })
			}
			slices.Reverse(order)
		}
	}
	if o.runs(steadyWorkload) {
		for _, s := range installed {
			step(s.Name+", steady", func(log func(string)) error { return s.runSteady(ctx, o, log) })
		}
	}
	if ctx.Err() != nil {
		problem("interrupted", context.Cause(ctx))
	}
	r.Complete = len(r.Problems) == 0
	fmt.Fprint(stdout, r.markdown())
	if err := r.save(o.out); err != nil {
		return err
	}
	if !r.Complete {
		return fmt.Errorf("the comparison is incomplete:\n%s", strings.Join(r.Problems, "\n"))
	}
	return nil
}

func (o *options) path(program string) string {
	if o.bin != "" && (program == "seqsvr" || program == "seqctl") {
		return o.bin + string(filepath.Separator) + program // filepath.Join would drop a leading "./" and cause a PATH lookup.
	}
	return program
}

func (s *systemResults) readVersions(ctx context.Context, o *options) error {
	for _, program := range s.programs {
		out, err := exec.CommandContext(ctx, o.path(program), "--version").Output()
		if err != nil {
			return fmt.Errorf("cannot run %s: %w", program, err)
		}
		line, _, _ := strings.Cut(string(out), "\n")
		if program == "seqsvr" {
			digest, err := digestOf(o.path(program))
			if err != nil {
				return err
			}
			line += ", " + digest
		}
		s.Versions = append(s.Versions, line)
	}
	return nil
}

// digestOf identifies a program's build. Its version does not: every build without version control
// information reports "devel".
func digestOf(program string) (string, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return "", err
	}
	binary, err := os.ReadFile(path)
	return fmt.Sprintf("SHA-256 %.6x", sha256.Sum256(binary)), err
}

// roundRange holds the rounds that share one start of a system.
type roundRange struct{ first, last int }

func (r roundRange) String() string {
	if r.first == r.last {
		return fmt.Sprintf("round %d", r.first)
	}
	return fmt.Sprintf("rounds %d to %d", r.first, r.last)
}

// roundsPerStart gives each round a new system, because most workloads need unused names. The users
// workloads do not, and their fill takes longer than their rounds.
func (o *options) roundsPerStart() (starts []roundRange) {
	if o.runsOnlyUsers() {
		return []roundRange{{1, o.rounds}}
	}
	for round := 1; round <= o.rounds; round++ {
		starts = append(starts, roundRange{round, round})
	}
	return starts
}

func (s *systemResults) runRounds(ctx context.Context, o *options, selected []workload, rounds roundRange, log func(string)) (err error) {
	box, err := newSandbox(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, box.close()) }()
	if o.runsUsers() {
		// The previous system has left large files to discard. A --data in memory has no disk to wait for.
		_ = awaitIdleDisk(ctx, box.dir, usersSettle)
	}
	running, driver, err := s.startServing(ctx, box)
	if err != nil {
		return err
	}
	log("started")
	var driverWithIDs bench.Driver
	if d, ok := running.(deduplicator); ok {
		driverWithIDs = d.withRequestIDs(ctx)
	}
	for round := rounds.first; round <= rounds.last; round++ {
		for _, w := range selected {
			d := driver
			if w.requestIDs {
				d = driverWithIDs
			}
			if d == nil {
				log(w.Name + ": not measured, because this system takes no request IDs")
				continue
			}
			m, err := w.measure(ctx, o, box, running, d, round)
			if err != nil {
				return fmt.Errorf("%s: %w", w.Name, err)
			}
			s.add(w.Name, m)
			log(fmt.Sprintf("%s: %s/s, p99 %s ms, CPU %s µs", w.Name, figure(m.PerSecond), figure(m.P99), figure(m.CPU)))
		}
	}
	if o.runs(pushWorkload) && rounds.last == o.rounds {
		if s.Push, err = pushTest(ctx, box, running, driver); err != nil {
			return fmt.Errorf("push: %w", err)
		}
		log(fmt.Sprintf("push: median %s ms, p99 %s ms", figure(s.Push.P50), figure(s.Push.P99)))
	}
	if o.runs(surgeWorkload) && rounds.last == o.rounds {
		if s.Surge, err = surgeTest(ctx, box, running, driver); err != nil {
			return fmt.Errorf("surge: %w", err)
		}
		log(fmt.Sprintf("surge: capacity %s/s, offered and served %.0f", figure(s.Surge.Capacity), s.Surge.Loads))
	}
	if o.runs(lossWorkload) && s.Fault == faultFailover && rounds.last == o.rounds {
		if s.Loss, err = lossTest(ctx, box, running, driver); err != nil {
			return fmt.Errorf("loss: %w", err)
		}
		log(fmt.Sprintf("loss: %d seconds recorded", len(s.Loss)))
	}
	if o.runs(killWorkload) && s.Fault != faultNone {
		k, err := killTest(ctx, box, running, !s.Replicated, rounds.last)
		if err != nil {
			return fmt.Errorf("kill: %w", err)
		}
		s.Kills = append(s.Kills, k)
		log(fmt.Sprintf("kill: %d repeated, %d skipped, outage %.2f s", k.Repeated, k.Skipped, k.Outage))
	}
	return nil
}

// startServing starts the system and waits until it issues numbers.
func (s system) startServing(ctx context.Context, box *sandbox) (deployment, bench.Driver, error) {
	running, err := s.start(ctx, box)
	if err != nil {
		return nil, nil, err
	}
	driver, err := running.connect(ctx, callTimeout)
	if err != nil {
		return nil, nil, err
	}
	err = box.await(ctx, "the first number", func() error { return driver([]string{"ready"}, []uint64{0}) })
	return running, driver, err
}
