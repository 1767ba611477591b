package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/node/answers"
)

func StatusCommand(a *app.App) *cobra.Command {
	var check bool
	var named []string
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's state and problems",
		Long: `Show problems, each with the next command to run, then running migrations and every Set.
A Set's summary gives the failures that it tolerates, its versions and exact spaces, the age
of its newest scheduled backup, and the certificates that expire first. None of these
fails --check by itself. Names are shown as a share of their space; -o json has the
exact ranges. A range of uids excludes its upper bound.

With more than five Sets, each gets one line, and --set shows a Set in full. Problems and
--check always cover the whole cluster.

  STATE         a Set's most severe problem
  TOLERATES     further node failures that a Set survives
  LAG           log entries that a store is behind the leader
  CONTACT       time since a store last answered the leader
  WRITE         typical time of a write to a store's Raft log
  RTT           typical round trip from the leader to a store
  LEASE         remaining lease of an AllocSvr
  ALLOCSVRS     AllocSvrs that use these steps for the space
  RESERVATIONS  range reservations in the current sessions
  MEAN          average numbers per reservation`,
		Example: `  seqctl status
  seqctl status --set s2
  seqctl status --check -o json
  seqctl --server 10.0.0.1:7100,10.0.0.2:7100 status`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			j, err := allsets.Ask(c.Context(), a)
			if j == nil {
				return allsets.Explain(c.Context(), a, err)
			}
			if j.Degraded != nil && len(j.Problems) == 0 { // The stores' status would hide the server's failure.
				return j.Degraded
			}
			if err := keepSets(j.Status, named); err != nil {
				return err
			}
			if !a.AsJSON(j.Status) {
				printStatus(a, j.Status, len(named) > 0 || len(j.Sets) <= brief.Few)
			}
			if len(j.Advice) > 0 && (check || j.Degraded != nil) {
				return fmt.Errorf("the cluster is not healthy: %s", j.Advice[0].What)
			}
			return nil
		},
	}
	c.Flags().BoolVar(&check, "check", false, "exit with status 1 if there is any problem")
	c.Flags().StringSliceVar(&named, "set", nil, "show only this Set, in full; may be given more than once")
	return c
}

// keepSets reduces a status to the named Sets, if there are any.
func keepSets(j *answers.Status, named []string) error {
	for _, name := range named {
		if !slices.ContainsFunc(j.Sets, func(s answers.Set) bool { return s.Name == name }) {
			return cli.Usagef("there is no set %q: see %s", name, seeSets)
		}
	}
	if len(named) > 0 {
		j.Sets = slices.DeleteFunc(j.Sets, func(s answers.Set) bool { return !slices.Contains(named, s.Name) })
	}
	return nil
}

const unreachable = "unreachable"

func storeState(a *app.App, n *answers.Store) string {
	if n.Unreachable {
		return a.BadIf(true, unreachable)
	}
	if n.Disk != "" {
		return a.BadIf(true, n.Role+", disk "+n.Disk)
	}
	return n.Role
}

func allocState(a *app.App, state string) string {
	if state == health.Silent {
		state = unreachable
	}
	return a.BadIf(state == unreachable || state == health.Expired || state == health.Lost, state)
}

func printStatus(a *app.App, j *answers.Status, inFull bool) {
	fmt.Fprintf(&a.Out, "cluster %s  %s  routes %d\n", cmp.Or(j.Cluster, "(unnamed)"), j.ClusterID, j.RouteVersion)
	printProblems(a, j.Advice)
	for i := range j.Moves {
		m := &j.Moves[i]
		fmt.Fprintf(&a.Out, "move %s from %s to %s: %s\n", m.ID, m.From, m.To, moveLine(m))
	}
	all := setsInOrder(j.Sets)
	if !inFull {
		printOverview(a, all, j.Advice)
		return
	}
	for i := range all {
		s := &all[i]
		if noneAnswers(s) {
			fmt.Fprintf(&a.Out, "\nset %s  %s\n", s.Name, a.BadIf(true, "does not answer"))
		} else {
			fmt.Fprintf(&a.Out, "\nset %s  %d sections, %s, %d moving  routes %d\n", s.Name, s.Sections,
				a.BadIf(s.Unowned > 0, fmt.Sprintf("%d unowned", s.Unowned)), s.Moving, s.RouteVersion)
		}
		if len(s.Ranges) > 0 {
			printFact(a, health.Line{Label: "owns", Text: brief.Ranges(s.Ranges)})
		}
		for _, l := range s.Facts.Summary {
			printFact(a, l)
		}
		printStores(a, s)
		printOwners(a, s)
		printSteps(a, s)
	}
}

func printFact(a *app.App, l health.Line) {
	fmt.Fprintf(&a.Out, "  %-13s  %s\n", l.Label, a.BadIf(l.Warn, l.Text))
}

func noneAnswers(s *answers.Set) bool {
	return !slices.ContainsFunc(s.Stores, func(n answers.Store) bool { return !n.Unreachable })
}

// printProblem prints the problem, each sentence of its advice, and its command on lines of their own.
func printProblem(a *app.App, p health.Problem) {
	fmt.Fprintln(&a.Out, a.BadIf(true, "! "+p.What+"."))
	fmt.Fprintf(&a.Out, "    %s\n    $ %s\n", strings.ReplaceAll(p.Why, ". ", ".\n    "), p.Command)
}

func printStores(a *app.App, s *answers.Set) {
	t := app.NewTable("STORE", "ADDR", "ROLE", ">APPLIED", ">LAG", ">CONTACT", ">WRITE", ">RTT")
	for i := range s.Stores {
		n, said := &s.Stores[i], s.Said.Stores[i]
		lag := s.Said.Lag(said)
		contact := "-"
		if n.LastContactMS > 0 {
			contact = millis(int64(n.LastContactMS))
		}
		applied, behind := "-", "-"
		if !n.Unreachable {
			applied = fmt.Sprint(n.Applied)
			if s.Said.Leader() != nil {
				behind = a.BadIf(lag > health.LagMax, lag)
			}
		}
		t.Row(n.ID, n.Addr, storeState(a, n), applied, behind, a.BadIf(n.Unreachable, contact), measured(n.WriteMS), measured(n.RoundTripMS))
	}
	fmt.Fprintln(&a.Out)
	a.PrintTable(t)
}

// measured formats a time in milliseconds, of which 0 means unknown.
func measured(ms float64) string {
	if ms == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1fms", ms)
}

func printOwners(a *app.App, s *answers.Set) {
	t := app.NewTable("ALLOC", "ADDR", "STATE", ">SECTIONS", ">KEYS", ">RATE/S", ">LEASE")
	for i := range s.Allocs {
		n := &s.Allocs[i]
		keys, rate, lease := fmt.Sprint(n.Keys), fmt.Sprintf("%.1f", n.Rate), millis(n.LeaseMS)
		if s.Said.Leader() == nil { // Only a leader knows them.
			keys, rate, lease = "-", "-", "-"
		}
		t.Row(n.ID, n.Addr, allocState(a, n.State), n.Sections, keys, rate, a.BadIf(s.Said.Expired(s.Said.Allocs[i]), lease))
	}
	for _, n := range s.Lost {
		t.Row(n.ID, n.Addr, allocState(a, health.Lost), 0, "-", "-", "-")
	}
	fmt.Fprintln(&a.Out)
	a.PrintTable(t)
}

func printSteps(a *app.App, s *answers.Set) {
	type line struct {
		answers.Steps
		nodes int
	}
	var lines []*line
	for i := range s.Allocs {
		for _, st := range s.Allocs[i].Steps {
			at := slices.IndexFunc(lines, func(l *line) bool {
				return l.Space == st.Space && l.Policy == st.Policy && l.Min == st.Min && l.Max == st.Max && l.TargetMS == st.TargetMS && l.Resident == st.Resident
			})
			if at < 0 {
				at = len(lines)
				lines = append(lines, &line{Steps: st})
			} else {
				lines[at].Reservations += st.Reservations
				lines[at].Numbers += st.Numbers
			}
			lines[at].nodes++
		}
	}
	slices.SortStableFunc(lines, func(x, y *line) int { return strings.Compare(x.Space, y.Space) })
	t := app.NewTable("SPACE", "STEPS", ">ALLOCSVRS", ">RESERVATIONS", ">MEAN")
	for _, l := range lines {
		policy := fmt.Sprintf("%s %d", l.Policy, l.Min)
		if l.Max != l.Min {
			policy += fmt.Sprintf("-%d, %v", l.Max, time.Duration(l.TargetMS)*time.Millisecond)
		}
		if l.Resident {
			policy += ", resident"
		}
		if slices.Contains(s.Said.GetExactSpaces(), l.Space) {
			policy = "none (exact)"
		}
		mean := "-"
		if l.Reservations > 0 {
			mean = fmt.Sprintf("%.0f", float64(l.Numbers)/float64(l.Reservations))
		}
		t.Row(l.Space, policy, l.nodes, l.Reservations, mean)
	}
	if len(lines) > 0 {
		fmt.Fprintln(&a.Out)
	}
	a.PrintTable(t)
}

// millis formats a duration in milliseconds, rounded to whole seconds from 10 s up.
func millis(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	if d >= 10*time.Second {
		d = d.Round(time.Second)
	}
	return d.String()
}
