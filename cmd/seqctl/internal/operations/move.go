package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

func setMoveCommand(a *app.App) *cobra.Command {
	var from, to string
	var texts []string
	var all, dryRun, yes bool
	c := &cobra.Command{
		Use:   "move --from SET --to SET --range LO-HI",
		Short: "Migrate a range of keys to another Set online",
		Long: `Migrate a range of keys to another Set under load: no number is lost and no call
fails. The range is in --space, and HI is exclusive. Repeat --range for several, or
pass --all for everything that the Set owns. seqctl set balance chooses ranges for you.
Names and uids above 2^32-1 are selected by their 64-bit hash; 4294967296- covers all such uids.

Keys move in chunks, each frozen for tens of milliseconds. Ctrl-C leaves the
migration running: seqctl set status shows it, seqctl set abort stops it. Chunks that
have already moved stay with the target. To move the rest, repeat the command.`,
		Example: `  seqctl set move --from s1 --to s2 --range 0-1000000 --dry-run
  seqctl set move --from s1 --to s2 --range 0-1000000
  seqctl --space conv set move --from s1 --to s2 --all --yes
  seqctl set move --from s2 --to s1 --all --yes --output json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			switch {
			case from == "" || to == "":
				return cli.Usagef("--from and --to are needed: see seqctl set list")
			case from == to:
				return cli.Usagef("--from and --to are both %s: a move needs two Sets", from)
			case all == (len(texts) > 0):
				return cli.Usagef("want either --range LO-HI or --all")
			}
			q := &seqpb.SetMoveRequest{From: from, To: to, DryRun: dryRun}
			var err error
			switch {
			case !all:
				q.Ranges, err = rangesLeft(c.Context(), a, texts, to)
			case c.Flags().Changed("space"):
				texts = []string{"space " + a.Space}
				q.Ranges, err = ownedInSpace(c.Context(), a, from)
			}
			if err != nil {
				return err
			}
			if !dryRun && !yes {
				// The warning must precede the question. The migration itself reports any obstacle.
				trial := &seqpb.SetMoveRequest{From: from, To: to, Ranges: q.Ranges, DryRun: true, MaxKeys: 1}
				found, _ := runMove(c.Context(), a, trial)
				warnOfMove(a, found)
			}
			if !dryRun {
				what := fmt.Sprintf("move %s from set %s to set %s", cmp.Or(strings.Join(texts, ", "), "everything"), from, to)
				if err := a.Confirm(c, yes, what); err != nil {
					return err
				}
			}
			return startMove(c.Context(), a, q)
		},
	}
	fs := c.Flags()
	fs.StringVar(&from, "from", "", "the Set that owns the range")
	fs.StringVar(&to, "to", "", "the target Set")
	fs.StringSliceVar(&texts, "range", nil, "LO-HI of positions, HI exclusive; may be given more than once")
	fs.BoolVar(&all, "all", false, "everything that the Set owns: in all spaces, or in --space if that is given")
	fs.BoolVar(&dryRun, "dry-run", false, "only show what would move, and its size")
	app.YesFlag(c, &yes)
	return c
}

// rangesOf parses the values of --range.
func rangesOf(ctx context.Context, a *app.App, texts []string) (space terms.Space, ranges []sets.Range, err error) {
	if space, err = namedSpace(ctx, a); err != nil {
		return space, nil, err
	}
	for _, text := range texts {
		r, err := sets.ParseRange(space.ID, text)
		if err != nil {
			return space, nil, cli.Usagef("--range: %w", err)
		}
		if strings.HasSuffix(text, "-") {
			r.Last = sets.Whole(space).Last
		}
		ranges = append(ranges, r)
	}
	return space, ranges, nil
}

// rangesLeft returns the values of --range without the parts that the target owns already, so that the command of
// a cancelled migration can be repeated. If no part is left, it returns the ranges as given, which the directory
// refuses. An empty list would ask for everything that the source owns.
func rangesLeft(ctx context.Context, a *app.App, texts []string, target string) ([]*seqpb.Range, error) {
	space, asked, err := rangesOf(ctx, a, texts)
	if err != nil {
		return nil, err
	}
	moved, err := ownedBy(ctx, a, target, space)
	if err != nil && !errors.Is(err, errNoSuchSet) { // The directory explains an unknown target.
		return nil, err
	}
	left := asked
	for _, r := range moved {
		if sets.OverlapAny(left, r) {
			left = sets.Without(sets.Normal(left), r)
		}
	}
	if len(left) == 0 {
		left = asked
	}
	if !slices.Equal(left, asked) {
		fmt.Fprintf(a.Err, "note: Set %s owns a part of the range already, which leaves %s\n",
			target, brief.Ranges(sets.Texts(left, []terms.Space{space})))
	}
	return rangeMessages(left), nil
}

func rangeMessages(ranges []sets.Range) (messages []*seqpb.Range) {
	for _, r := range ranges {
		messages = append(messages, r.Message())
	}
	return messages
}

// namedSpace returns the space of --space.
func namedSpace(ctx context.Context, a *app.App) (space terms.Space, err error) {
	err = a.WithClient(ctx, nil, func(_ context.Context, cl *client.Client, _ []client.Key) error {
		space, _ = cl.Routes().Space(a.Space) // WithClient has refused an unknown space.
		return nil
	})
	return space, err
}

// ownedInSpace returns a Set's ranges in --space. It never returns an empty list, which a request would
// take for all spaces.
func ownedInSpace(ctx context.Context, a *app.App, set string) ([]*seqpb.Range, error) {
	space, err := namedSpace(ctx, a)
	if err != nil {
		return nil, err
	}
	ranges, err := ownedBy(ctx, a, set, space)
	if err == nil && len(ranges) == 0 {
		return nil, fmt.Errorf("set %s owns nothing of space %s: see %s", set, space.Name, seeSets)
	}
	return rangeMessages(ranges), err
}

var errNoSuchSet = errors.New("there is no set")

// ownedBy asks the directory for a Set's ranges in a space.
func ownedBy(ctx context.Context, a *app.App, set string, space terms.Space) ([]sets.Range, error) {
	list, err := app.Ask(ctx, a, app.Question, (*rpc.AdminConn).SetList, &seqpb.SetListRequest{})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list.Sets, func(s *seqpb.SetSummary) bool { return s.Name == set })
	if i < 0 {
		return nil, fmt.Errorf("%w %q: see %s", errNoSuchSet, set, seeSets)
	}
	return allsets.RangesIn(space, list.Sets[i].Ranges)
}

// runMove returns the plan of a dry run, or else the status with which the migration has ended.
func runMove(ctx context.Context, a *app.App, q *seqpb.SetMoveRequest) (*seqpb.MoveStatus, error) {
	m, err := requestMove(ctx, a, q)
	if err != nil || q.DryRun {
		return m, err
	}
	warnOfMove(a, m)
	return awaitMove(ctx, a, m, true)
}

// requestMove starts a migration, or makes a dry run.
func requestMove(ctx context.Context, a *app.App, q *seqpb.SetMoveRequest) (*seqpb.MoveStatus, error) {
	how := app.AdminCall{Lasts: true, See: seeSets, Interrupted: "the move may have started: see seqctl set status"}
	if q.DryRun {
		how.Interrupted = app.Question.Interrupted
	}
	rep, err := app.Ask(ctx, a, how, (*rpc.AdminConn).SetMove, q)
	return rep.GetMove(), err
}

// warnOfMove prints the warning of a migration or its dry run, if there is one.
func warnOfMove(a *app.App, m *seqpb.MoveStatus) {
	if warning := m.GetWarning(); warning != "" {
		fmt.Fprintf(a.Err, "warning: %s\n", warning)
	}
}

func startMove(ctx context.Context, a *app.App, q *seqpb.SetMoveRequest) error {
	m, err := runMove(ctx, a, q)
	if err != nil {
		return err
	}
	warnOfMove(a, m)
	printMoves(a, m)
	j := answers.MoveOf(m)
	if !q.DryRun && j.State != answers.MoveDone {
		return fmt.Errorf("move %s was aborted: %s: %s stays with set %s; see seqctl set list, and move the rest again",
			j.ID, cmp.Or(j.Reason, "no reason given"), cmp.Or(brief.Ranges(j.Moved), "nothing"), j.To)
	}
	if j.Keys == 0 && j.KeysTotal == 0 {
		fmt.Fprintf(a.Err, "warning: no stored key is in %s; seqctl set balance chooses ranges by their keys\n",
			brief.Ranges(j.Ranges))
	}
	return nil
}

const movePoll = 200 * time.Millisecond

// awaitMove returns the status with which a migration ends. If visible is false, it shows the migration's progress
// only once that has lasted for a second.
func awaitMove(ctx context.Context, a *app.App, m *seqpb.MoveStatus, visible bool) (*seqpb.MoveStatus, error) {
	id := m.Id
	shown := app.NewProgress(a, fmt.Sprintf("move %d", id), "keys")
	defer shown.End()
	tick := time.NewTicker(movePoll)
	defer tick.Stop()
	say := func() {
		j := answers.MoveOf(m)
		shown.Say("%s", moveLine(&j))
	}
	if visible && m.State != answers.MoveDone && m.State != answers.MoveAborted {
		say()
	}
	for m.State != answers.MoveDone && m.State != answers.MoveAborted {
		shown.Warn(m.Reason)
		if visible {
			shown.Draw(m.Keys, m.KeysTotal)
		}
		select {
		case <-shown.Line.C:
			say()
			visible = true
			continue
		case <-tick.C:
		case <-ctx.Done():
			return nil, errMoveContinues(id)
		}
		next, err := askMoves(ctx, a, id)
		switch {
		case ctx.Err() != nil:
			return nil, errMoveContinues(id)
		case err != nil:
			return nil, fmt.Errorf("%w: the move continues: watch it with seqctl set status %d", err, id)
		case len(next) != 1:
			return nil, fmt.Errorf("the cluster no longer has a record of move %d: see seqctl set status", id)
		}
		m = next[0]
	}
	return m, nil
}

func errMoveContinues(id uint64) error {
	return fmt.Errorf("interrupted: the move continues: watch it with seqctl set status %d, or stop it with seqctl set abort %d", id, id)
}

func setStatusCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "status [ID]",
		Short: "Show running and recent migrations, or one migration",
		Example: `  seqctl set status
  seqctl set status 3
  seqctl set status --output json`,
		Args: app.Arguments(0, 1, "the id of one move, or none: see seqctl set status"),
		RunE: func(c *cobra.Command, args []string) error {
			var id uint64
			if len(args) == 1 {
				var err error
				if id, err = moveID(args[0]); err != nil {
					return err
				}
			}
			moves, err := askMoves(c.Context(), a, id)
			if err != nil {
				return err
			}
			if id != 0 && len(moves) == 0 {
				return fmt.Errorf("there is no move %d, or it ended long ago: see seqctl set status", id)
			}
			printMoves(a, moves...)
			return nil
		},
	}
}

func moveID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, cli.Usagef("%q is not a move ID: see seqctl set status", text)
	}
	return id, nil
}

// askMoves returns the status of one migration, or of all if id is 0.
func askMoves(ctx context.Context, a *app.App, id uint64) ([]*seqpb.MoveStatus, error) {
	rep, err := app.Ask(ctx, a, app.Question, (*rpc.AdminConn).SetMoves, &seqpb.SetMovesRequest{Id: id})
	return rep.GetMoves(), err
}

func setAbortCommand(a *app.App) *cobra.Command {
	var yes, lost bool
	c := &cobra.Command{
		Use:   "abort ID",
		Short: "Stop a migration; chunks that have moved stay with the target",
		Long: `Stop a migration. The current chunk returns to the source unless it is committed.
Earlier chunks stay with the target; move them back to undo the migration.

A migration to a destroyed Set stays "aborting", because the target cannot confirm.
--target-lost ends it without confirmation, and is refused while the target answers.`,
		Example: `  seqctl set abort 3
  seqctl set abort 3 --target-lost
  seqctl set abort 3 --yes --output json`,
		Args: app.One("the id of one move: see seqctl set status"),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := moveID(args[0])
			if err != nil {
				return err
			}
			question := fmt.Sprintf("stop move %d", id)
			if lost {
				question += ", and declare its target permanently lost"
			}
			if err := a.Confirm(c, yes, question); err != nil {
				return err
			}
			rep, err := app.Ask(c.Context(), a, app.AdminCall{See: seeSets, Interrupted: "it may or may not have been done: see seqctl set status"}, (*rpc.AdminConn).SetAbort, &seqpb.SetAbortRequest{Id: id, TargetLost: lost})
			if err != nil {
				return err
			}
			printMoves(a, rep.GetMove())
			return nil
		},
	}
	c.Flags().BoolVar(&lost, "target-lost", false, "the target Set is destroyed and will not return")
	app.YesFlag(c, &yes)
	return c
}

func printMoves(a *app.App, moves ...*seqpb.MoveStatus) {
	t := app.NewTable("MOVE", "FROM", "TO", "STATE", ">KEYS", ">OF", ">PARTS", ">FROZEN MS", ">KEYS/S", ">LEFT", "RANGES", "?WHY")
	for _, said := range moves {
		m := answers.MoveOf(said)
		left, rate, total := "-", "-", "-"
		if m.ETASeconds > 0 {
			left = fmt.Sprintf("%.0fs", m.ETASeconds)
		}
		if m.UnderWay() && m.KeysPerSecond > 0 {
			rate = fmt.Sprintf("%.0f", m.KeysPerSecond)
		}
		if m.KeysTotal > 0 {
			total = strconv.FormatUint(m.KeysTotal, 10)
		}
		id := m.ID
		if id == "0" {
			id = "-"
		}
		a.ResultRow(m, t, id, m.From, m.To, a.BadIf(m.State == answers.MoveAborted || m.Reason != "", m.State), m.Keys, total, m.Parts,
			fmt.Sprintf("%.0f", m.FrozenMS), rate, left, brief.Ranges(m.Ranges), m.Reason)
	}
	a.PrintTable(t)
}

func moveLine(m *answers.Move) string {
	text := m.State
	if m.KeysTotal > 0 {
		text += fmt.Sprintf(", %d of about %d keys, %.0f keys/s", m.Keys, m.KeysTotal, m.KeysPerSecond)
	}
	if m.ETASeconds > 0 {
		text += fmt.Sprintf(", %v left", time.Duration(m.ETASeconds*float64(time.Second)).Round(time.Second))
	}
	if m.Reason != "" {
		text += ": " + m.Reason
	}
	return text
}
