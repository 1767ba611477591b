package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/numbers"
	"github.com/seqsvr/seqsvr/cmd/seqctl/operations"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

const (
	// marginLeast is the least by which counters are raised beyond old data, and
	// marginRate what a key may have issued in each second since.
	marginLeast = 10_000
	marginRate  = 1000
)

// clocksDiffer is by how much two clocks may, so that the least margin covers it.
const clocksDiffer = marginLeast / marginRate * time.Second

// marginFor is by how much counters go beyond data of that age.
func marginFor(age time.Duration) int64 {
	return marginLeast + marginRate*int64(max(age, 0)/time.Second)
}

// enough says what a margin that follows from the age rests on.
var enough = fmt.Sprintf("; that is enough if no key has used more than %d numbers per second since; otherwise pass --margin N", marginRate)

// ageOf is how old data is that was made then. Too much costs numbers and too little repeats
// them, so it counts to the latest of the clocks. If all are behind nobody knows the age.
func ageOf(made time.Time, clocks ...time.Time) (time.Duration, error) {
	age := slices.MaxFunc(clocks, time.Time.Compare).Sub(made)
	if age < -clocksDiffer {
		return 0, fmt.Errorf("the backup is dated %s, in the future for both this machine and the cluster: nothing was "+
			"advanced: correct the clocks, or pass a restore margin (--margin N)", made.Format(time.RFC3339))
	}
	return max(age, 0), nil
}

// marginFlag is a margin that the operator may give; 0: none is given.
type marginFlag int64

func (m *marginFlag) String() string { return strconv.FormatInt(int64(*m), 10) }
func (m *marginFlag) Type() string   { return "N" }
func (m *marginFlag) Set(text string) error {
	v, err := strconv.ParseInt(text, 10, 64)
	if err != nil || v < 1 || terms.Seq(v) > terms.MaxSeq/2 {
		return errors.New("want a restore margin of at least 1")
	}
	*m = marginFlag(v)
	return nil
}

// restoreJSON is what a restore did.
type restoreJSON struct {
	numbers.ImportJSON
	Keys     uint64 `json:"keys"`
	Checksum string `json:"checksum"`
	Margin   int64  `json:"margin"`
	// Reopened are the Sets that were closed and serve now.
	Reopened []string `json:"reopened"`
}

type restoring struct {
	*app.App
	margin     marginFlag
	yes, close bool
	sets       []answers.Set
	closed     map[string]bool
	files      []backup.Summary
	// made is when the oldest of the files was; untouched is what a key stood at that no file has.
	made      time.Time
	untouched terms.Seq
	restoreJSON
}

func RestoreCommand(a *app.App) *cobra.Command {
	r := &restoring{App: a}
	c := &cobra.Command{
		Use:   "restore FILE… [--margin N] [--close]",
		Short: "Advance all counters past a backup, so that no number is issued twice",
		Long: `Advance all counters past a backup, so that no number is issued twice.

Each key advances to its highest number in the backup plus the restore margin, which
covers numbers issued since. Counters never decrease, so the command can be repeated.
Take a new backup afterwards: the old one does not cover the advanced counters.

A closed Set (found_closed) serves nothing until the restore opens it; keys missing from
the backup then also start above the margin. In an open Set only the keys in the backup
are advanced; --close closes all Sets first.

The default margin is 10,000 plus 1,000 for each second of the backup's age.`,
		Example: `  seqctl restore /backups/chat.seqbackup
  seqctl restore chat.seqbackup.s1 chat.seqbackup.s2 --margin 5000000 --yes`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Usagef("want the files that seqctl backup has written")
			}
			return nil
		},
		RunE: r.run,
	}
	c.Flags().Var(&r.margin, "margin", "restore margin: the amount added to every counter in the backup")
	c.Flags().BoolVar(&r.close, "close", false, "close all Sets first, so that keys missing from the backup are advanced too")
	app.YesFlag(c, &r.yes)
	return c
}

func (r *restoring) run(c *cobra.Command, paths []string) error {
	ctx := c.Context()
	if err := r.read(paths); err != nil {
		return err
	}
	if err := r.look(ctx); err != nil {
		return err
	}
	if err := r.setMargin(); err != nil {
		return err
	}
	if err := r.Confirm(c, r.yes, r.says()); err != nil {
		return err
	}
	if r.close {
		if err := r.closeAll(ctx); err != nil {
			return err
		}
	}
	if err := r.raiseAll(ctx, paths); err != nil {
		return fmt.Errorf("%w: nothing was lowered; run it again to continue", app.OneLine(err))
	}
	r.Reopened = []string{}
	for i := range r.sets {
		s := &r.sets[i]
		if !r.closed[s.Name] {
			continue
		}
		if _, err := reopenSet(ctx, r.App, s, r.Margin); err != nil {
			return fmt.Errorf("all counters are advanced, but set %s was not opened: %w: run seqctl reopen --margin %d", s.Name, app.OneLine(err), r.Margin)
		}
		r.Reopened = append(r.Reopened, s.Name)
	}
	if r.AsJSON(&r.restoreJSON) {
		return nil
	}
	fmt.Fprintf(&r.Out, "%d counters advanced, %d were already higher; margin %d\n", r.Raised, r.Unchanged, r.Margin)
	if len(r.Reopened) > 0 {
		fmt.Fprintf(&r.Out, "open again: %s\n", strings.Join(r.Reopened, ", "))
	}
	fmt.Fprintln(&r.Out, "make a new backup now: this one does not cover the advanced counters")
	return nil
}

// read verifies all of the files before anything is raised.
func (r *restoring) read(paths []string) error {
	var sums []string
	for _, path := range paths {
		_, s, err := readBackup(path)
		if err != nil {
			return err
		}
		r.files, r.Keys, sums = append(r.files, s), r.Keys+s.Keys, append(sums, s.Checksum)
		r.untouched = max(r.untouched, s.Untouched)
		if r.made.IsZero() || s.Made.Before(r.made) {
			r.made = s.Made
		}
	}
	r.Checksum = strings.Join(sums, ",")
	return nil
}

func (r *restoring) setMargin() error {
	if r.Margin = int64(r.margin); r.Margin == 0 {
		clocks := []time.Time{time.Now()}
		for i := range r.sets {
			clocks = append(clocks, r.sets[i].Clock())
		}
		age, err := ageOf(r.made, clocks...)
		if err != nil {
			return err
		}
		r.Margin = marginFor(age)
	}
	r.Margin += int64(r.untouched)
	return nil
}

// look finds the Sets and which of them are closed.
func (r *restoring) look(ctx context.Context) (err error) {
	if r.sets, err = operations.AllSets(ctx, r.App, ""); err != nil {
		return err
	}
	if err := r.missing(); err != nil {
		return err
	}
	r.closed = map[string]bool{}
	for i := range r.sets {
		r.closed[r.sets[i].Name] = r.sets[i].Closed != ""
	}
	return nil
}

// missing refuses to put a cluster in the place of another of which Sets may be serving
// still: their keys would be served twice.
func (r *restoring) missing() error {
	for _, f := range r.files {
		for _, name := range f.Sets {
			here := slices.ContainsFunc(r.sets, func(s answers.Set) bool { return s.Name == name })
			if !here && !slices.ContainsFunc(r.files, func(f backup.Summary) bool { return f.Set == name }) {
				return fmt.Errorf("the backup is from a cluster that had a set %s, which this one does not have: "+
					"nothing was advanced: back it up (seqctl backup --set %s), stop its nodes, and restore all backups "+
					"together", name, name)
			}
		}
	}
	return nil
}

func (r *restoring) says() string {
	text := fmt.Sprintf("advance %d counters to their values in the backup of %s, plus %d; the skipped numbers are declared as a gap", r.Keys, r.made.Format(time.RFC3339), r.Margin)
	if r.margin == 0 {
		text += enough
	}
	if r.close {
		text += "; all Sets stop serving until that is done"
	}
	return text
}

func (r *restoring) closeAll(ctx context.Context) error {
	for i := range r.sets {
		s := &r.sets[i]
		err := operations.AtSet(ctx, r.App, s, func(ctx context.Context, conn *rpc.AdminConn) (*seqpb.Refusal, error) {
			rep, err := conn.CloseSet(ctx, &seqpb.CloseSetRequest{Reason: "a backup is being restored"})
			return rep.GetRefusal(), err
		})
		if err != nil {
			return fmt.Errorf("set %s was not closed: %w: nothing was advanced", s.Name, app.OneLine(err))
		}
		r.closed[s.Name] = true
	}
	return nil
}

func (r *restoring) raiseAll(ctx context.Context, paths []string) error {
	dctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	cl, err := r.Dial(dctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	to := numbers.NewRaiser(r.App, cl, "restore", false)
	to.Total = r.Keys
	for _, path := range paths {
		if err = r.raiseFile(ctx, to, path); err != nil {
			break
		}
	}
	var endErr error
	r.ImportJSON, endErr = to.End(ctx)
	if err = errors.Join(err, endErr); err == nil && r.Rejected > 0 {
		err = fmt.Errorf("%d counters were rejected", r.Rejected)
	}
	return err
}

func (r *restoring) raiseFile(ctx context.Context, to *numbers.Raiser, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = backup.Read(f, func(c backup.Counter) error {
		table := to.Cl.Routes()
		route, err := table.Lookup(c.Key)
		if err != nil {
			return fmt.Errorf("key %v: %w", c.Key, err)
		}
		t := client.Target{To: int64(c.Most)}
		if !r.closed[route.Set] {
			t.To = int64(min(c.Most+terms.Seq(r.Margin), terms.MaxSeq))
		}
		if c.Space.Kind == terms.KindName {
			t.Key, t.Hash = client.Name(c.Space.Name, ""), c.Key.Hash()
		} else {
			t.Key = client.In(c.Space.Name, strconv.FormatUint(c.Key.UID(), 10))
		}
		return to.Add(ctx, t)
	})
	return err
}

type reopenJSON struct {
	Set    string `json:"set"`
	Margin int64  `json:"margin"`
	// Raised is by how much counters were raised in all.
	Raised uint64 `json:"raised"`
}

func ReopenCommand(a *app.App) *cobra.Command {
	var margin marginFlag
	var age time.Duration
	var yes bool
	c := &cobra.Command{
		Use:   "reopen (--age DURATION | --margin N)",
		Short: "Open closed Sets, advancing every counter past what may have been issued",
		Long: `Open closed Sets, advancing every counter past what may have been issued.

A Set closes itself when it detects that its stores run on stale data. With --age, every
counter advances by 10,000 plus 1,000 for each second of the data's age; --margin sets
the amount directly. Use seqctl restore instead if there is a newer backup, or if the Set
was started with found_closed: reopening such a Set opens it without its counters.`,
		Example: `  seqctl reopen --age 26h
  seqctl reopen --margin 1000000 --yes`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if (margin == 0) == (age <= 0) {
				return cli.Usagef("pass the age of the stores' data (--age 26h), or the amount to add to every counter (--margin N)")
			}
			assumes := ""
			if margin == 0 {
				margin, assumes = marginFlag(marginFor(age)), enough
			}
			return reopenAll(a, c, int64(margin), assumes, yes)
		},
	}
	c.Flags().Var(&margin, "margin", "amount to add to every counter")
	c.Flags().DurationVar(&age, "age", 0, "age of the stores' data")
	app.YesFlag(c, &yes)
	return c
}

func reopenAll(a *app.App, c *cobra.Command, margin int64, assumes string, yes bool) error {
	ctx := c.Context()
	list, err := operations.AllSets(ctx, a, "")
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(s answers.Set) bool { return s.Closed == "" })
	if len(list) == 0 {
		return errors.New("no set is closed: there is nothing to reopen")
	}
	var names []string
	for i := range list {
		names = append(names, list[i].Name)
	}
	if err := a.Confirm(c, yes, fmt.Sprintf("open %s with every counter %d numbers higher; the skipped numbers are declared as a gap%s", strings.Join(names, ", "), margin, assumes)); err != nil {
		return err
	}
	for i := range list {
		s := &list[i]
		raised, err := reopenSet(ctx, a, s, margin)
		if err != nil {
			return fmt.Errorf("set %s was not opened: %w", s.Name, app.OneLine(err))
		}
		if !a.AsJSON(reopenJSON{Set: s.Name, Margin: margin, Raised: raised}) {
			fmt.Fprintf(&a.Out, "%s is open, every counter %d higher\n", s.Name, margin)
		}
	}
	return nil
}

// reopenSet opens one Set. The leader waits for a whole lease before.
func reopenSet(ctx context.Context, a *app.App, s *answers.Set, margin int64) (raised uint64, err error) {
	err = operations.AtSet(ctx, a, s, func(ctx context.Context, conn *rpc.AdminConn) (*seqpb.Refusal, error) {
		rep, err := conn.ReopenSet(ctx, &seqpb.ReopenSetRequest{Margin: uint64(margin)})
		raised = rep.GetRaised()
		return rep.GetRefusal(), err
	})
	return raised, err
}
