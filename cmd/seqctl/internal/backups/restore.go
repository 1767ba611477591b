package backups

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/numbers"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

type restoreJSON struct {
	numbers.ImportJSON
	Keys     uint64 `json:"keys"`
	Checksum string `json:"checksum"`
	Margin   int64  `json:"margin"`
	// Spaces lists the spaces that the restore has added, and Dropped those that are dropped after it.
	Spaces  []string `json:"spaces,omitempty"`
	Dropped []string `json:"dropped,omitempty"`
}

// restoring imports the counters of backups into a cluster that serves.
type restoring struct {
	*app.App
	margin     recovery.MarginFlag
	yes, merge bool
	exclude    recovery.Exclusions
	// files are the backups, newest first, and the margin covers the growth since made.
	files []*recovery.Copy
	made  time.Time
	// spaces has the cluster's spaces, followed by those to add.
	spaces []terms.Space
	restoreJSON
}

func RestoreCommand(a *app.App) *cobra.Command {
	r := &restoring{App: a}
	c := &cobra.Command{
		Use:   "restore FILE… --merge [--margin N]",
		Short: "Add the counters of a backup to a cluster that serves",
		Long: `Add the counters of a backup to a cluster that serves. This does not repair a loss, because it
advances only the keys in the backup. For that, follow ` + status.RecoveryRunbook + `.

Each key advances to its highest number in the backup plus the restore margin, which
covers numbers issued since. Counters never decrease, so the command can be repeated.
The cluster keeps its users. Take a new backup afterwards.

FILE can be a folder, or the s3:// URL of a backup or folder. Backups of the same Set that
lie next to a given one (*.seqbackup*) are imported too. The command refuses while one of those is
unreadable, unless --exclude names it. If a folder has the backups of several clusters, name a file.

Missing spaces are added, and no space is dropped. The command refuses if a Redis database
would count in other spaces than in the backup.

The default margin is 2,000,000 plus, for each second of the backup's age, ten times the
peak rate of the busiest key (at least 10,000). A key that grew by more repeats numbers.`,
		Example: `  seqctl restore --merge /backups/chat.seqbackup
  seqctl restore --merge s3://backups/chat
  seqctl restore --merge chat.seqbackup.s1 chat.seqbackup.s2 --yes`,
		Args: app.Arguments(1, math.MaxInt, "the files that seqctl backup has written"),
		RunE: r.run,
	}
	c.Flags().Var(&r.margin, "margin", "restore margin: the amount added to every counter in the backup")
	c.Flags().StringArrayVar((*[]string)(&r.exclude), "exclude", nil, "leave out the nearby backup or the directory of this `NAME`; can be repeated")
	c.Flags().BoolVar(&r.merge, "merge", false, "confirm that only the keys in the backup advance; required")
	app.YesFlag(c, &r.yes)
	return c
}

func (r *restoring) run(c *cobra.Command, paths []string) error {
	ctx := c.Context()
	survey := &recovery.Survey{Exclude: r.exclude, Notes: r.Err}
	defer survey.Close()
	if err := survey.AddNamed(ctx, paths); err != nil {
		return err
	}
	sets, err := r.inspectSets(ctx)
	if err != nil {
		return err
	}
	table, err := r.Routes(ctx)
	if err != nil {
		return err
	}
	survey.WarnOfUnmatched()
	if r.files, r.made, err = survey.ReadForImport(ctx, os.TempDir()); err != nil {
		return err
	}
	if err := r.matchSpaces(table.Spaces); err != nil {
		return err
	}
	if err := r.checkDatabases(ctx, table); err != nil {
		return err
	}
	if err := r.setMargin(sets); err != nil {
		return err
	}
	what := fmt.Sprintf("advance %d counters to their values in the backup of %s, plus %d; the skipped numbers are declared as a gap",
		r.Keys, r.made.Format(time.RFC3339), r.Margin)
	if err := r.Confirm(c, r.yes, what); err != nil {
		return err
	}
	if err = r.addSpaces(ctx, r.spaces[len(table.Spaces):]); err == nil {
		err = r.advanceAll(ctx)
	}
	if err != nil {
		if ctx.Err() != nil {
			err = errors.New("interrupted")
		}
		return fmt.Errorf("the restore is incomplete: %w: nothing was lowered; run it again to continue", app.OneLine(err))
	}
	r.reportSettings()
	if r.AsJSON(&r.restoreJSON) {
		return nil
	}
	fmt.Fprintf(&r.Out, "%d counters advanced, %d were already higher; margin %d\n", r.Advanced, r.Unchanged, r.Margin)
	fmt.Fprintln(&r.Out, "make a new backup now: this one does not cover the advanced counters")
	return nil
}

// setMargin lists the files, and announces the margin.
func (r *restoring) setMargin(sets []answers.Set) error {
	peak := peakRate(sets)
	var checksums []string
	for _, c := range r.files {
		if err := c.CheckWasOpen(); err != nil && r.margin == 0 {
			return err
		}
		fmt.Fprintf(r.Err, "restoring %s: Set %s of %s, as of %s\n", c.Name, c.Set, c.Whose(), c.Made.Format(time.RFC3339))
		r.Keys, checksums, peak = r.Keys+c.Keys, append(checksums, c.Checksum), max(peak, c.PeakRate())
	}
	age, err := recovery.AgeOf(r.made, latestClock(sets))
	if err != nil && r.margin == 0 {
		return err
	}
	assumed := recovery.MarginEstimate(peak, age).Override(r.margin)
	assumed.Announce(r.Err, "the backup of "+r.made.Format(time.RFC3339))
	r.Margin, r.Checksum = assumed.Margin, strings.Join(checksums, ",")
	return nil
}

// inspectSets refuses whatever looks like an attempt to repair a loss. Keys that were first used after the backup
// would repeat their numbers.
func (r *restoring) inspectSets(ctx context.Context) ([]answers.Set, error) {
	sets, err := operations.UpgradedSets(ctx, r.App)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(sets, func(s answers.Set) bool { return s.Closed != "" }); i >= 0 {
		return nil, fmt.Errorf("set %s is closed, and a restore cannot open it: nothing was changed: %s", sets[i].Name, status.RecoverRemedy)
	}
	if !r.merge {
		return nil, fmt.Errorf("a restore advances only the keys in the backup: nothing was changed: pass --merge if that is "+
			"what you want; if the cluster has lost data, %s", status.RecoverRemedy)
	}
	return sets, nil
}

func latestClock(sets []answers.Set) time.Time {
	latest := time.Now()
	for i := range sets {
		if clock := sets[i].Clock(); clock.After(latest) {
			latest = clock
		}
	}
	return latest
}

func peakRate(sets []answers.Set) (peak uint64) {
	for i := range sets {
		peak = max(peak, sets[i].Said.PeakRate)
	}
	return peak
}
