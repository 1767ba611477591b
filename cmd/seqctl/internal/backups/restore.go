package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/fromtable"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/numbers"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

type restoreJSON struct {
	numbers.ImportJSON
	Keys     uint64 `json:"keys"`
	Checksum string `json:"checksum"`
	Margin   int64  `json:"margin"`
	// Reopened lists the closed Sets that the restore opened.
	Reopened []string `json:"reopened"`
	// Spaces, Users and Cutover describe the restored settings. Cutover is the address of the Redis
	// server that was being migrated, if any.
	Spaces  []string `json:"spaces,omitempty"`
	Users   int      `json:"users,omitempty"`
	Cutover string   `json:"cutover,omitempty"`
	// Dropped lists the spaces that are dropped after the restore.
	Dropped []string `json:"dropped,omitempty"`
	// Counters compares each file of --counters with the backups, by the name of its space.
	Counters map[string]recovery.Tally `json:"counters,omitempty"`
}

type restoring struct {
	*app.App
	margin                            recovery.MarginFlag
	yes, close, merge, allowLoginsOff bool
	sets                              []answers.Set
	closed                            map[string]bool
	exclude                           recovery.Exclusions
	plan                              *recovery.Plan
	// spared has the open Sets whose counters the restore leaves alone.
	spared map[string]bool
	// changed names the Sets that the restore changes, and changedOpen those of them that keep serving meanwhile.
	changed, changedOpen []string
	// toDrop has the cluster's live spaces that the plan drops.
	toDrop []terms.Space
	// files are the plan's backups, without those that concern only spared Sets.
	files []*recovery.Copy
	// made is the time of the oldest backup file. untouched is the initial counter value for keys
	// that are not in the backup.
	made      time.Time
	untouched terms.Seq
	assumed   recovery.RateAssumption
	// replacement is true if the cluster was created empty and is waiting for a restore.
	replacement bool
	// sameCluster is true if the backup was taken from this cluster.
	sameCluster bool
	clusterID   string
	journal     recovery.Journal
	// earlier lists previous restores that are newer than the backup files. carried is the sum of
	// their safety margins, which this restore must add as well.
	earlier []recovery.JournalEntry
	carried int64
	// counters has the files of --counters, of which tableRows rows are above the backups. exempt has the IDs
	// of their spaces in the cluster, once their counters are advanced.
	counters  fromtable.Files
	tableRows uint64
	exempt    []uint32
	restoreJSON
}

func RestoreCommand(a *app.App) *cobra.Command {
	r := &restoring{App: a}
	c := &cobra.Command{
		Use:   "restore FILE… [--margin N] [--close | --merge]",
		Short: "Restore a backup, advancing all counters past it by a margin",
		Long: `Restore a backup, advancing all counters past it by a margin.

Each key advances to its highest number in the backup plus the restore margin, which
covers numbers issued since. Counters never decrease, so the command can be repeated.
Take a new backup afterwards: the old one does not cover the advanced counters.

FILE can be a folder, or the s3:// URL of a backup or folder. The command prints its plan.
No counter ends below a backup that lies next to a given one (*.seqbackup*): if it is
ahead, it is restored too. The command refuses while one that may be newer is unreadable,
or no backup covers the keys of a closed Set. --exclude overrides these. If a folder has
the backups of several clusters, name a file of the right one.

A closed Set (found_closed) serves nothing until the restore opens it; keys missing from
the backup then also start above the margin. The command refuses to change an open Set
without --close, which closes all Sets first, or --merge, which advances only the keys in
the backup. While another Set is closed, an open Set that is ahead stays as it is.

Each restore is recorded in .seqsvr-restores.json next to the backup, so that restoring
it again continues above the first time. That place must be writable. Copy the file along
with the backup.

Missing spaces are added, and a space that the backup has dropped stays dropped. The command
refuses to drop a space that has keys in an open Set, or that is live in a later backup.
A cluster started with found_closed also gets the backup's users and its running cutover.

The default margin is 2,000,000 plus, for each second of the backup's age, ten times the
peak rate of the busiest key (at least 10,000). A key that grew by more repeats numbers.

` + fromtable.Help + `
The Sets that are restored must have been started with found_closed.`,
		Example: `  seqctl restore /backups/chat.seqbackup
  seqctl restore s3://backups/chat
  seqctl restore /backups --counters chat=last.csv
  seqctl restore chat.seqbackup.s1 chat.seqbackup.s2 --yes`,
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
	c.Flags().StringArrayVar((*[]string)(&r.exclude), "exclude", nil, "leave out the nearby backup, the directory, or the Set without a backup, of this `NAME`; can be repeated")
	c.Flags().BoolVar(&r.merge, "merge", false, "advance only the keys in the backup, while the Sets serve; this does not repair a loss")
	c.MarkFlagsMutuallyExclusive("close", "merge")
	c.Flags().BoolVar(&r.allowLoginsOff, "allow-logins-off", false, "restore the backup even if its empty user list replaces the cluster's")
	r.counters.Declare(c.Flags())
	app.YesFlag(c, &r.yes)
	return c
}

func (r *restoring) run(c *cobra.Command, paths []string) error {
	ctx := c.Context()
	defer r.counters.Close()
	if err := r.counters.Open(); err != nil {
		return err
	}
	survey := &recovery.Survey{Exclude: r.exclude, Notes: r.Err}
	defer survey.Close()
	if err := survey.AddNamed(ctx, paths); err != nil {
		return err
	}
	if err := r.inspectSets(ctx); err != nil {
		return err
	}
	if err := r.checkSetsTakeTables(); err != nil {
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
	if err := r.checkOpenSets(); err != nil {
		return err
	}
	if err := r.checkDatabases(ctx, table); err != nil {
		return err
	}
	spaces, err := r.check(table, survey.Journals)
	if err != nil {
		return err
	}
	if err := r.checkDrops(table); err != nil {
		return err
	}
	r.assumed.Announce(r.Err, "the backup of "+r.made.Format(time.RFC3339))
	r.announceEarlier()
	if r.reopens() {
		r.counters.Offer(r.Err, r.settings())
	}
	if err := r.compareTables(ctx, table); err != nil {
		return err
	}
	if !r.allowLoginsOff && r.turnsLoginsOff(ctx) {
		return fmt.Errorf("%s has no users: if its list is newer than the cluster's, logins will be off, so that anybody who reaches a node "+
			"is served: nothing was changed: name a backup with users, or pass --allow-logins-off", r.plan.Base.Name)
	}
	if err := r.Confirm(c, r.yes, r.confirmationText()); err != nil {
		return err
	}
	if err := r.checkStillUnused(ctx, table); err != nil {
		return err
	}
	if err := r.journal.CheckWritable(); err != nil {
		return err
	}
	if r.close {
		if err := r.closeAll(ctx); err != nil {
			return err
		}
	}
	if err := r.load(ctx, spaces); err != nil {
		return r.incomplete(ctx, err)
	}
	if err := r.openAll(ctx); err != nil {
		return err
	}
	r.reportSettings()
	if !r.sameCluster && r.takesSettings() {
		fmt.Fprintf(r.Err, "this cluster has the new ID %s: restart all running clients, which do not follow to another cluster, "+
			"and first update %s wherever it is set\n", r.clusterID, app.ClusterVariable)
	}
	if r.AsJSON(&r.restoreJSON) {
		return nil
	}
	fmt.Fprintf(&r.Out, "%d counters advanced, %d were already higher; margin %d%s\n",
		r.Advanced, r.Unchanged, r.Margin, r.counters.Exception())
	if len(r.Reopened) > 0 {
		fmt.Fprintf(&r.Out, "open again: %s\n", brief.Names(r.Reopened))
	}
	fmt.Fprintln(&r.Out, "make a new backup now: this one does not cover the advanced counters")
	return nil
}

// check sets the margin, and returns the spaces to add. It changes nothing in the cluster.
func (r *restoring) check(table *client.Table, journals []string) ([]terms.Space, error) {
	if err := r.setMargin(); err != nil {
		return nil, err
	}
	r.sameCluster = r.clusterID == r.settings().Genesis.ClusterID
	if err := r.carryEarlier(journals); err != nil {
		return nil, err
	}
	r.Dropped = r.plan.Dropped()
	r.noteExactSpaces()
	return r.plan.Spaces[len(table.Spaces):], nil
}

func (r *restoring) incomplete(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	state := "nothing was lowered"
	if r.close || slices.ContainsFunc(r.sets, func(s answers.Set) bool { return r.closed[s.Name] }) {
		state += ", and closed Sets issue no numbers until it finishes"
	}
	return fmt.Errorf("the restore is incomplete: %w: %s; run it again to continue", app.OneLine(err), state)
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
	return r.resumeCutover(ctx)
}

func (r *restoring) setMargin() error {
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
	return nil
}

func (r *restoring) inspectSets(ctx context.Context) (err error) {
	if r.sets, err = operations.UpgradedSets(ctx, r.App); err != nil {
		return err
	}
	if i := slices.IndexFunc(r.sets, func(s answers.Set) bool { return s.Said.Directory }); i >= 0 {
		r.replacement = status.AwaitsRestore(r.sets[i].Closed)
		r.sets = slices.Concat(r.sets[:i], r.sets[i+1:], r.sets[i:i+1])
	}
	r.closed = map[string]bool{}
	for i := range r.sets {
		r.closed[r.sets[i].Name] = r.sets[i].Closed != ""
	}
	return nil
}

func (r *restoring) confirmationText() string {
	text := fmt.Sprintf("advance %d counters to their values in the backup of %s, plus %d; the skipped numbers are declared as a gap", r.Keys, r.made.Format(time.RFC3339), r.Margin)
	text += r.counters.Exception()
	for _, space := range r.toDrop {
		text += "; space " + space.Name + " is dropped for good"
	}
	if r.close {
		text += "; all Sets stop serving until that is done"
	}
	return text
}

func (r *restoring) closeAll(ctx context.Context) error {
	for i := range r.sets {
		s := &r.sets[i]
		q := &seqpb.CloseSetRequest{Reason: closedForRestore}
		err := operations.AtSet(ctx, r.App, s, rpc.ForwardUnary(new(*seqpb.CloseSetReply), (*rpc.AdminConn).CloseSet, q))
		if err != nil {
			return r.incomplete(ctx, fmt.Errorf("set %s may not have been closed: %w", s.Name, err))
		}
		r.closed[s.Name] = true
	}
	return nil
}

// openAll puts all Sets back into service. The Set that stores the user list comes last, because
// opening it turns on authentication.
func (r *restoring) openAll(ctx context.Context) error {
	now := latestClock(r.sets)
	// The restore must be on record before the cluster can issue numbers.
	if err := r.record(now, r.closedBootstrapIDs()); err != nil {
		return r.incomplete(ctx, err)
	}
	fmt.Fprintln(r.Err, "the counters are advanced, and the restore is recorded")
	times := r.restoreTimes(now)
	saved := r.settings()
	r.Reopened = []string{}
	for i := range r.sets {
		s, q := &r.sets[i], reopenRequest(r.assumed, times...)
		if !r.closed[s.Name] {
			continue
		}
		q.Details.Ancestors, q.Details.ExemptSpaces = r.plan.Ancestors(r.clusterID, now), r.exempt
		if q.Margin += uint64(r.untouched) + uint64(r.carried); s.Said.Directory {
			q.Details.Users, q.Details.UsersClusterId = saved.EncodedUsers(), saved.Genesis.ClusterID
		}
		rep, err := reopenSet(ctx, r.App, s, q)
		if err != nil {
			return fmt.Errorf("all counters are advanced, but set %s was not opened: %w: run the restore again, "+
				"with an administrator's token if the backup has users", s.Name, app.OneLine(err))
		}
		if rep.UsersRestored {
			r.Users = len(saved.Users.List)
		}
		if c := saved.Users.Cutover; c != nil && rep.UsersRestored && r.sameCluster {
			r.Cutover = c.Addr
		}
		if int64(rep.Margin) > r.Margin {
			r.Margin = int64(rep.Margin)
			_ = r.record(now, r.closedBootstrapIDs()) // The last write reports a failure that lasts.
		}
		r.Reopened = append(r.Reopened, s.Name)
	}
	slices.Sort(r.Reopened)
	if err := r.record(now, nil); err != nil {
		return fmt.Errorf("the restore is done, but its end is not recorded: %w: make a new backup now, and delete any files of --counters", err)
	}
	return nil
}
