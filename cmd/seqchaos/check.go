package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

func checkCommand() *cobra.Command {
	var step int64
	var output string
	c := &cobra.Command{
		Use:   "check HISTORY",
		Short: "Check a saved history again",
		Example: `  seqchaos check report/history.jsonl
  seqchaos check report/history.jsonl --output json`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if step < 0 {
				return cli.Usagef("--step %d: want a positive number", step)
			}
			if err := validOutput(output); err != nil {
				return err
			}
			h, err := history.Load(args[0])
			if err != nil {
				return fmt.Errorf("%w: pass a file that a run of seqchaos has written", err)
			}
			r := checkHistory(h, check.Options{Step: step})
			if err := show(cmd.OutOrStdout(), r, output); err != nil {
				return err
			}
			return reportViolations(cmd.ErrOrStderr(), r)
		},
	}
	c.Flags().Int64Var(&step, "step", 0, "maximum numbers that a key may skip per failure (default: from the history)")
	outputFlag(c, &output)
	return c
}

// checkHistory looks for violations, and also fails the run if a requested fault was not injected.
func checkHistory(h *history.History, o check.Options) *check.Report {
	r := check.Check(h, o)
	if r.Simulation = h.Simulation; r.Simulation != nil {
		maps.Copy(r.Faults, r.Simulation.Faults)
		r.OK = r.OK && len(r.Simulation.Violations) == 0
	}
	if r.OK && len(r.Skipped) > 0 {
		r.OK, r.Incomplete = false, true
	}
	return r
}

func outputFlag(c *cobra.Command, output *string) {
	c.Flags().StringVar(output, "output", "", "table or json (default: table on a terminal, else json)")
}

func validOutput(output string) error {
	if !slices.Contains([]string{"", "table", "json"}, output) {
		return cli.Usagef("--output %q: want table or json", output)
	}
	return nil
}

func show(w io.Writer, r *check.Report, output string) error {
	if output == "json" || output == "" && !cli.IsTerminal(w) {
		return r.WriteJSON(w)
	}
	return table(w, r)
}

func reportViolations(w io.Writer, r *check.Report) error {
	if r.OK {
		return nil
	}
	for _, v := range r.Violations {
		fmt.Fprintln(w, v)
	}
	if r.Simulation != nil {
		for _, v := range r.Simulation.Violations {
			fmt.Fprintf(w, "simulator: %s (events: %s)\n", v, r.Simulation.Log)
		}
	}
	for _, s := range r.Skipped {
		fmt.Fprintln(w, "not injected:", s)
	}
	return cli.Silent(cli.ExitFailed)
}

func table(w io.Writer, r *check.Report) error {
	row := func(name string, value any) { fmt.Fprintf(w, "%-22s %v\n", name, value) }
	row("seed", r.Seed)
	row("operations", fmt.Sprintf("%d on %d keys, %d numbers allocated, %d failed, %d unknown", r.Operations, r.Keys, r.Allocated, r.Failed, r.Unknown))
	for _, name := range slices.Sorted(maps.Keys(r.Faults)) {
		longest := ""
		if ms, ok := r.MaxUnavailableMS[name]; ok {
			longest = fmt.Sprintf(", longest unserved %v", time.Duration(ms)*time.Millisecond)
		}
		row("fault "+name, fmt.Sprintf("%d times%s", r.Faults[name], longest))
	}
	for _, s := range r.Skipped {
		row("skipped", s)
	}
	if s := r.Simulation; s != nil {
		row("simulator", fmt.Sprintf("%d operations, %d violations", s.Operations, len(s.Violations)))
	}
	row("duplicates (G1)", r.Duplicates)
	row("order violations (G2)", r.OrderViolations)
	row("undeclared gaps (G3)", r.UndeclaredGaps)
	if r.ExactKeys > 0 {
		row("keys checked for 1..n", r.ExactKeys)
	}
	row("declared gaps", fmt.Sprintf("%d, %d numbers lost", r.DeclaredGaps, r.NumbersLost))
	row("excess losses (G4)", r.Excess)
	row("outages (G5)", r.Outages)
	row("malformed answers (G7)", r.MalformedAnswers)
	verdict := "the guarantees hold"
	if r.Incomplete {
		verdict = "INCOMPLETE: not every requested fault was injected"
	} else if !r.OK {
		verdict = "VIOLATED"
	}
	_, err := fmt.Fprintln(w, verdict)
	return err
}
