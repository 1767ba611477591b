package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

// countPiece is how many keys one request counts, so that none outlasts the servers' time limit.
const countPiece = 1 << 17

type balanceJSON struct {
	DryRun bool              `json:"dry_run"`
	Keys   uint64            `json:"keys"`
	Moves  []balanceMoveJSON `json:"moves"`
	// LeftOut has the migrations that a balance needs, but that their targets would refuse.
	LeftOut []balanceMoveJSON `json:"left_out,omitempty"`
}

type balanceMoveJSON struct {
	From   string   `json:"from"`
	To     string   `json:"to"`
	Ranges []string `json:"ranges"`
	Keys   uint64   `json:"keys"`
}

// balancing is one run of seqctl set balance.
type balancing struct {
	*app.App
	dryRun, yes bool
	spaces      []terms.Space
	sets        []*seqpb.SetSummary
	drains      drainWatch
	leftOut     []balanceMove
}

func setBalanceCommand(a *app.App) *cobra.Command {
	b := &balancing{App: a, drains: drainWatch{}}
	c := &cobra.Command{
		Use:   "balance",
		Short: "Spread the keys evenly over all Sets",
		Long: `Spread every space, or only --space, evenly over all Sets by its stored keys. It runs
one migration at a time, and moves as few keys as possible. A space stays as it is while
every Set is within 5% of its share. After an interruption, run the command again.
With more than five migrations, it shows each space's totals; --output json lists them all.

It waits for migrations that are running. If one of them empties a Set, the command stops
instead of refilling that Set.

After a recovery with --counters, some keys may be unable to move. The plan names them.
The command then makes the other migrations, and exits with status 1.`,
		Example: `  seqctl set balance --dry-run
  seqctl set balance --yes`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return b.run(c) },
	}
	c.Flags().BoolVar(&b.dryRun, "dry-run", false, "only show what would move")
	app.YesFlag(c, &b.yes)
	return c
}

func (b *balancing) run(c *cobra.Command) error {
	ctx := c.Context()
	if err := b.findSpaces(ctx, c.Flags().Changed("space")); err != nil {
		return err
	}
	if err := b.findSets(ctx); err != nil {
		return err
	}
	moves, err := b.plan(ctx)
	if err != nil {
		return err
	}
	if len(moves) > 0 && !b.dryRun {
		what := fmt.Sprintf("move about %d keys in %d migrations", b.summary(moves).Keys, len(moves))
		if err := b.Confirm(c, b.yes, what); err != nil {
			return err
		}
		series := &moveSeries{app: b.App, count: len(moves)}
		for i := range moves {
			m := &moves[i]
			// Counting, the question and the earlier migrations took time, in which a drain may have begun.
			if err := b.findSets(ctx); err != nil {
				return fmt.Errorf("%w; %d of %d migrations are done", err, i, len(moves))
			}
			series.announce("migration %d of %d: %d keys from %s to %s", i+1, len(moves), m.Keys, m.From, m.To)
			ended, err := series.run(ctx, *m)
			if err != nil {
				return fmt.Errorf("%w; %d of %d migrations are done: run seqctl set balance again", err, i, len(moves))
			}
			m.Keys = ended.Keys // The plan's number was an estimate.
		}
	}
	b.print(b.summary(moves))
	if len(b.leftOut) > 0 && !b.dryRun {
		return fmt.Errorf("the Sets are not fully balanced: %d migrations were left out, for the reasons above", len(b.leftOut))
	}
	return nil
}

func (b *balancing) findSpaces(ctx context.Context, onlyNamed bool) error {
	if onlyNamed {
		space, err := namedSpace(ctx, b.App)
		b.spaces = []terms.Space{space}
		return err
	}
	return b.WithClient(ctx, nil, func(_ context.Context, cl *client.Client, _ []client.Key) error {
		b.spaces = slices.DeleteFunc(slices.Clone(cl.Routes().Spaces), func(s terms.Space) bool { return s.Dropped })
		return nil
	})
}

// findSets lists the Sets at a moment when no migration runs, such as that of an interrupted run. It fails if
// a Set has been drained since the command began.
func (b *balancing) findSets(ctx context.Context) error {
	for {
		list, err := app.Ask(ctx, b.App, app.Question, (*rpc.AdminConn).SetList, &seqpb.SetListRequest{})
		if err != nil {
			return err
		}
		b.sets = list.Sets
		for _, s := range b.sets {
			b.drains.note(s.Name, s.Ranges)
		}
		busy := slices.IndexFunc(b.sets, func(s *seqpb.SetSummary) bool { return len(s.Moves) > 0 })
		if busy < 0 {
			return b.drains.check(b.sets, b.spaces)
		}
		id := b.sets[busy].Moves[0]
		if b.dryRun {
			return fmt.Errorf("move %d is running, so a plan would be out of date: see seqctl set status", id)
		}
		ended, err := awaitMove(ctx, b.App, &seqpb.MoveStatus{Id: id, State: "waiting for its end"}, true)
		if err != nil {
			return err
		}
		b.drains.note(ended.From, ended.Ranges) // The source may have lost its last chunk before it was listed.
	}
}

func (b *balancing) plan(ctx context.Context) (moves []balanceMove, err error) {
	if len(b.sets) < 2 {
		return nil, nil
	}
	for _, space := range b.spaces {
		fmt.Fprintf(b.Err, "counting the keys of space %s\n", space.Name)
		var owned []holding
		for _, s := range b.sets {
			ranges, err := allsets.RangesIn(space, s.Ranges)
			if err != nil {
				return nil, err
			}
			owned = append(owned, holding{Set: s.Name, Ranges: ranges})
		}
		more, err := planBalance(ctx, space, owned, b.storedKeys(space))
		if errors.Is(err, errFewUIDs) {
			fmt.Fprintf(b.Err, "note: space %s stays as it is: %v; repeat this once it has grown\n", space.Name, err)
			continue
		}
		if err != nil {
			return nil, err
		}
		moves = append(moves, more...)
	}
	return b.rehearse(ctx, moves)
}

// rehearse checks the migrations before any key has moved, and leaves out those that their target would refuse.
// A target can take over its first source's exemption from the restore margin, so each migration is checked
// against what the earlier ones leave behind.
func (b *balancing) rehearse(ctx context.Context, moves []balanceMove) (possible []balanceMove, err error) {
	var warnings []string
	type spaceInSet struct {
		set   string
		space terms.SpaceID
	}
	received := map[spaceInSet]sets.UnusedStart{}
	startOf := func(in spaceInSet, untouched uint64, exempt []uint32) sets.UnusedStart {
		if later, changed := received[in]; changed {
			return later
		}
		return sets.UnusedStartOf(in.space, untouched, exempt)
	}
	for _, m := range moves {
		found, err := b.try(ctx, m, 1)
		if err != nil {
			return nil, err
		}
		space := b.spaces[slices.IndexFunc(b.spaces, func(s terms.Space) bool { return s.ID == m.Ranges[0].Space })]
		unused := sets.UnusedMove{
			From: m.From, Source: startOf(spaceInSet{m.From, space.ID}, found.SourceUntouched, found.SourceExemptSpaces),
			To: m.To, Target: startOf(spaceInSet{m.To, space.ID}, found.TargetUntouched, found.TargetExemptSpaces),
		}
		problem, refused := unused.Check(space)
		if refused {
			fmt.Fprintf(b.Err, "warning: leaving out the migration of %d keys: %s\n", m.Keys, problem)
			b.leftOut = append(b.leftOut, m)
			continue
		}
		if problem != "" {
			warnings = append(warnings, "warning: "+problem)
		}
		received[spaceInSet{m.To, space.ID}] = unused.Target.After(unused.Source)
		possible = append(possible, m)
	}
	if len(warnings) > 0 {
		fmt.Fprintln(b.Err, brief.Join(warnings, "\n"))
	}
	return possible, nil
}

// storedKeys returns a Measure that counts keys with dry runs.
func (b *balancing) storedKeys(space terms.Space) balanceMeasure {
	return func(ctx context.Context, set string, left []sets.Range, most uint64) ([]sets.Range, uint64, error) {
		// A dry run needs a target, but any will do.
		other := slices.IndexFunc(b.sets, func(s *seqpb.SetSummary) bool { return s.Name != set })
		var first []sets.Range
		var keys uint64
		for len(left) > 0 && keys < most {
			piece := balanceMove{From: set, To: b.sets[other].Name, Ranges: left[:min(len(left), sets.MoveRangesMax)]}
			found, err := b.try(ctx, piece, min(most-keys, countPiece))
			if err != nil {
				return nil, 0, err
			}
			counted, err := allsets.RangesIn(space, found.Ranges)
			if err != nil {
				return nil, 0, err
			}
			for _, r := range counted {
				first, left = sets.With(first, r), sets.Without(left, r)
			}
			keys += found.KeysTotal
		}
		return first, keys, nil
	}
}

// try makes a dry run of a migration's first keys.
func (b *balancing) try(ctx context.Context, m balanceMove, keys uint64) (*seqpb.MoveStatus, error) {
	q := moveRequest(m)
	q.DryRun, q.MaxKeys = true, keys
	return runMove(ctx, b.App, q)
}

func moveRequest(m balanceMove) *seqpb.SetMoveRequest {
	return &seqpb.SetMoveRequest{From: m.From, To: m.To, Ranges: rangeMessages(m.Ranges)}
}

func (b *balancing) summary(moves []balanceMove) balanceJSON {
	j := balanceJSON{DryRun: b.dryRun, Moves: []balanceMoveJSON{}}
	for _, m := range moves {
		j.Moves = append(j.Moves, balanceMoveJSON{m.From, m.To, sets.Texts(m.Ranges, b.spaces), m.Keys})
		j.Keys += m.Keys
	}
	for _, m := range b.leftOut {
		j.LeftOut = append(j.LeftOut, balanceMoveJSON{m.From, m.To, sets.Texts(m.Ranges, b.spaces), m.Keys})
	}
	return j
}

func (b *balancing) print(j balanceJSON) {
	if b.AsJSON(j) {
		return
	}
	if len(j.Moves) > brief.Few {
		b.printBySpace(j.Moves)
	} else {
		t := app.NewTable("FROM", "TO", ">KEYS", "RANGES")
		for _, m := range j.Moves {
			t.Row(m.From, m.To, m.Keys, brief.Ranges(m.Ranges))
		}
		b.PrintTable(t)
	}
	switch {
	case len(b.sets) < 2:
		fmt.Fprintln(&b.Out, "nothing to move: the cluster has one Set; seqctl set create adds another")
	case len(j.Moves) == 0 && len(j.LeftOut) > 0:
		fmt.Fprintln(&b.Out, "nothing can move")
	case len(j.Moves) == 0:
		fmt.Fprintln(&b.Out, "nothing to move: every space is balanced, or too small")
	case b.dryRun:
		fmt.Fprintf(&b.Out, "%d keys would move\n", j.Keys)
	default:
		fmt.Fprintf(&b.Out, "%d keys moved\n", j.Keys)
	}
}

// printBySpace sums up the migrations of each space.
func (b *balancing) printBySpace(moves []balanceMoveJSON) {
	t := app.NewTable("SPACE", ">MIGRATIONS", ">KEYS", "FROM", "TO")
	for _, space := range b.spaces {
		var from, to []string
		var keys uint64
		for _, m := range moves {
			if strings.HasPrefix(m.Ranges[0], space.Name+":") { // A planned migration stays within one space.
				from, to, keys = append(from, m.From), append(to, m.To), keys+m.Keys
			}
		}
		if len(from) > 0 {
			t.Row(space.Name, len(from), keys, brief.Names(from), brief.Names(to))
		}
	}
	b.PrintTable(t)
}
