package backups

import (
	"context"
	"errors"
	"fmt"
	"math"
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

// restoring merges backups into a cluster that serves.
type restoring struct {
	*app.App
	margin     recovery.MarginFlag
	yes, merge bool
	sets       []answers.Set
	exclude    recovery.Exclusions
	plan       *recovery.Plan
	// spared has the Sets whose counters the restore leaves alone, and changed names those that it changes.
	spared  map[string]bool
	changed []string
	// toDrop has the cluster's live spaces that the plan drops.
	toDrop []terms.Space
	// files are the plan's backups, without those that concern only spared Sets.
	files []*recovery.Copy
	// made is the time of the oldest backup file. untouched is the initial counter value for keys
	// that are not in the backup.
	made      time.Time
	untouched terms.Seq
	assumed   recovery.RateAssumption
	clusterID string
	journal   recovery.Journal
	// earlier lists previous restores that are newer than the backup files. carried is the sum of
	// their safety margins, which this restore must add as well.
	earlier []recovery.JournalEntry
	carried int64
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

FILE can be a folder, or the s3:// URL of a backup or folder. The command prints its plan.
No counter ends below a backup that lies next to a given one (*.seqbackup*): if it is
ahead, it is restored too. The command refuses while one that may be newer is unreadable,
unless --exclude names it. If a folder has the backups of several clusters, name a file.

Each restore is recorded in .seqsvr-restores.json next to the backup, so that place must
be writable. Copy the file along with the backup.

Missing spaces are added, and a space that the backup has dropped stays dropped. The command
refuses to drop a space that has keys, or that is live in a later backup.

The default margin is 2,000,000 plus, for each second of the backup's age, ten times the
peak rate of the busiest key (at least 10,000). A key that grew by more repeats numbers.`,
		Example: `  seqctl restore --merge /backups/chat.seqbackup
  seqctl restore --merge s3://backups/chat
  seqctl restore --merge chat.seqbackup.s1 chat.seqbackup.s2 --yes`,
		Args: app.Arguments(1, math.MaxInt, "the files that seqctl backup has written"),
		RunE: r.run,
	}
	c.Flags().Var(&r.margin, "margin", "restore margin: the amount added to every counter in the backup")
	c.Flags().StringArrayVar((*[]string)(&r.exclude), "exclude", nil, "leave out the nearby backup, the directory, or the Set without a backup, of this `NAME`; can be repeated")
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
	if err := r.inspectSets(ctx); err != nil {
		return err
	}
	table, err := r.Routes(ctx)
	if err != nil {
		return err
	}
	r.clusterID = table.ClusterID
	if err := r.makePlan(ctx, survey, table); err != nil {
		return err
	}
	if err := r.checkDatabases(ctx, table); err != nil {
		return err
	}
	if err := r.setMargin(survey.Journals); err != nil {
		return err
	}
	r.findDrops(table)
	r.noteExactSpaces()
	r.assumed.Announce(r.Err, "the backup of "+r.made.Format(time.RFC3339))
	r.announceEarlier()
	if err := r.Confirm(c, r.yes, r.confirmationText()); err != nil {
		return err
	}
	if err := r.checkStillUnused(ctx); err != nil {
		return err
	}
	if err := r.journal.CheckWritable(); err != nil {
		return err
	}
	if err := r.load(ctx, r.plan.Spaces[len(table.Spaces):]); err != nil {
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

func (r *restoring) add(c *recovery.Copy) {
	r.files, r.Keys = append(r.files, c), r.Keys+c.Keys
	r.Checksum = strings.TrimPrefix(r.Checksum+","+c.Checksum, ",")
	r.untouched = max(r.untouched, c.Untouched)
	if r.made.IsZero() || !c.Made.IsZero() && c.Made.Before(r.made) {
		r.made = c.Made
	}
}

func (r *restoring) load(ctx context.Context, spaces []terms.Space) error {
	if err := r.dropSpaces(ctx); err != nil {
		return err
	}
	if err := r.addSpaces(ctx, spaces); err != nil {
		return err
	}
	if err := r.advanceAll(ctx); err != nil {
		return err
	}
	return r.record()
}

// setMargin changes nothing in the cluster.
func (r *restoring) setMargin(journals []string) error {
	age, err := recovery.AgeOf(r.made, latestClock(r.sets))
	if err != nil && r.margin == 0 {
		return err
	}
	peak := peakRate(r.sets)
	for i := range r.files {
		peak = max(peak, r.files[i].PeakRate())
	}
	r.assumed = recovery.MarginEstimate(peak, age).Override(r.margin)
	r.Margin = r.assumed.Margin + int64(r.untouched)
	return r.carryEarlier(journals)
}

// inspectSets refuses whatever looks like an attempt to repair a loss. Keys that were first used after the backup
// would repeat their numbers.
func (r *restoring) inspectSets(ctx context.Context) (err error) {
	if r.sets, err = operations.UpgradedSets(ctx, r.App); err != nil {
		return err
	}
	if i := slices.IndexFunc(r.sets, func(s answers.Set) bool { return s.Closed != "" }); i >= 0 {
		return fmt.Errorf("set %s is closed, and a restore cannot open it: nothing was changed: %s", r.sets[i].Name, status.RecoverRemedy)
	}
	if !r.merge {
		return fmt.Errorf("a restore advances only the keys in the backup: nothing was changed: pass --merge if that is "+
			"what you want; if the cluster has lost data, %s", status.RecoverRemedy)
	}
	return nil
}

func (r *restoring) confirmationText() string {
	text := fmt.Sprintf("advance %d counters to their values in the backup of %s, plus %d; the skipped numbers are declared as a gap", r.Keys, r.made.Format(time.RFC3339), r.Margin)
	for _, space := range r.toDrop {
		text += "; space " + space.Name + " is dropped for good"
	}
	return text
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
