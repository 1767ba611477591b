package operations

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/allocsvr/redis/cutover"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
)

func cutoverHereCommand(a *app.App) *cobra.Command {
	var flags cutoverFlags
	var lost bool
	c := &cobra.Command{
		Use:   "here",
		Short: "Switch allocation from Redis to seqsvr without gaps",
		Long: `Switch allocation from Redis to seqsvr without gaps. Applications that use a Redis port
notice nothing; those that still use the old server get errors instead of numbers.`,
		Example: `  seqctl cutover here
  seqctl cutover here --yes --output json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return withCutover(a, c, flags, func(x *cutoverCommand) error {
				if err := x.prepareHere(c, lost); err != nil {
					return err
				}
				return x.switchSide(c.Context(), true)
			})
		},
	}
	flags.declare(c)
	c.Flags().BoolVar(&lost, "lost", false, "continue although Redis has lost writes, as after a failover")
	return c
}

const lostWarning = "numbers that only Redis knew may be issued again, unless you first import the counters from your database"

func (x *cutoverCommand) prepareHere(c *cobra.Command, lost bool) error {
	if lost {
		if err := x.confirm(c, "continue in seqsvr from the highest value that Redis or seqsvr still has; "+lostWarning); err != nil {
			return err
		}
		return x.marks.Recover(c.Context())
	}
	j, err := x.currentState(c.Context())
	if err != nil || j.Counts == "here" {
		return err
	}
	if !x.skipUnusable {
		if _, _, err := x.inspect(c.Context()); err != nil {
			return fmt.Errorf("%w; nothing was changed", err)
		}
	}
	if len(j.Direct) == 0 {
		return nil
	}
	return x.confirm(c, fmt.Sprintf("make increments fail for the %d clients that are connected to Redis directly (seqctl cutover lists them)", len(j.Direct)))
}

func cutoverBackCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "back",
		Short: "Switch allocation back to Redis without gaps",
		Long: `Switch allocation back to Redis without gaps. Both addresses work afterwards, so
applications can be switched back one by one. Only the keys that Redis has are written
back: any other continues on the Redis port, but starts at 1 for a direct client.`,
		Example: `  seqctl cutover back`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			// Skip keys that are not counters, because they were never moved out of Redis.
			return withCutover(a, c, cutoverFlags{skipUnusable: true}, func(x *cutoverCommand) error { return x.back(c.Context()) })
		},
	}
}

func (x *cutoverCommand) back(ctx context.Context) error {
	if state, err := x.marks.State(ctx); err == nil && state.Restarted {
		fmt.Fprintf(x.Err, "warning: Redis may have restarted or failed over since seqctl cutover here; %s\n", missingKeysWarning)
	}
	return x.switchSide(ctx, false)
}

const missingKeysWarning = "a key that Redis has lost or never had starts at 1 there: " +
	"read every key of your database with INCRBY KEY 0 on a Redis port before applications use Redis directly"

// switchSide selects which system issues the numbers: seqsvr (true) or Redis (false). It then
// transfers all matching keys to that system.
func (x *cutoverCommand) switchSide(ctx context.Context, here bool) error {
	if err := x.await(ctx, true, "did not connect to Redis: check their logs, and run this again before switching any application"); err != nil {
		return err
	}
	if err := x.marks.Turn(ctx, here); err != nil {
		return err
	}
	if err := x.handOverKeys(ctx); err != nil {
		return fmt.Errorf("the new phase has begun, but not all keys were handed over: %w", err)
	}
	return x.report(ctx)
}

// handOverKeys transfers all counters to the system that now issues numbers, Redis or seqsvr.
// Without this step, each counter would be transferred on its first use.
func (x *cutoverCommand) handOverKeys(ctx context.Context) error {
	total := uint64(0)
	if x.Pattern == "*" {
		total = x.marks.Total(ctx)
	}
	bar := app.NewProgress(x.App, "cutover", "keys")
	defer bar.End()
	var done uint64
	var unusable keyList
	err := x.marks.ExchangeAll(ctx, func(page []cutover.Key) {
		for _, k := range page {
			if k.Err != nil {
				unusable.add(k.Name, k.Err)
			}
		}
		done += uint64(len(page))
		bar.SayIfDue("%d keys", done)
		bar.Draw(done, total)
	})
	switch {
	case err != nil:
		return fmt.Errorf("%w: run the command again to continue", app.OneLine(err))
	case unusable.count == 0:
	case x.skipUnusable:
		fmt.Fprintf(x.Err, "warning: left in Redis because they are not counters: %v\n", unusable)
	default:
		return unusable.notCounters()
	}
	return x.marks.Finish(ctx)
}
