package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/allocsvr/redis/cutover"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func cutoverEndCommand(a *app.App) *cobra.Command {
	var flags cutoverFlags
	var abandon, lost bool
	c := &cobra.Command{
		Use:   "end",
		Short: "Finish the cutover and disconnect from Redis",
		Long: `Finish the cutover and disconnect from Redis. Block application access to the old
server first: it would count new keys from 1.

It is refused unless allocation has been switched to seqsvr and Redis is intact.
--abandon leaves the keys to Redis instead; --lost ends without Redis.`,
		Example: `  seqctl cutover end
  seqctl cutover back && seqctl cutover end --abandon`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return withCutover(a, c, flags, func(x *cutoverCommand) error {
				if lost {
					return x.endLost(c)
				}
				return x.end(c, abandon)
			})
		},
	}
	flags.declare(c)
	c.Flags().BoolVar(&abandon, "abandon", false, "end while Redis allocates; applications must no longer use seqsvr for these keys")
	c.Flags().BoolVar(&lost, "lost", false, "end although Redis is unreachable or has lost writes; "+lostWarning)
	c.MarkFlagsMutuallyExclusive("abandon", "lost")
	return c
}

func (x *cutoverCommand) end(c *cobra.Command, abandon bool) error {
	ctx := c.Context()
	j, err := x.currentState(ctx)
	switch {
	case errors.As(err, new(*cutover.Error)):
		return fmt.Errorf("%w; to end without it, pass --lost", err)
	case err != nil:
		return err
	case j.Counts == "here" && abandon:
		return errors.New("seqsvr allocates these keys: run seqctl cutover back first")
	case j.Counts == "here":
		err = x.confirm(c, fmt.Sprintf("leave the keys %s to seqsvr permanently; Redis would count new keys from 1, and has %s direct clients", x.Pattern, j.directClients()))
	case abandon:
		x.skipUnusable = true
		if err = x.confirm(c, fmt.Sprintf("leave the keys %s to Redis; an application that still uses seqsvr for them will get duplicates, and %s", x.Pattern, missingKeysWarning)); err == nil {
			err = x.marks.Turn(ctx, false)
		}
	default:
		return errors.New("allocation has not been switched to seqsvr: run seqctl cutover here first, or pass --abandon to leave the keys to Redis")
	}
	if err == nil {
		err = x.handOverKeys(ctx)
	}
	if err != nil {
		return err
	}
	j.Unfinished = false
	return x.disconnect(ctx, j, true)
}

// endLost ends a cutover whose Redis server has lost data. It first copies the counters that Redis
// still has, if Redis accepts writes.
func (x *cutoverCommand) endLost(c *cobra.Command) error {
	ctx := c.Context()
	if err := x.confirm(c, fmt.Sprintf("leave the keys %s to seqsvr permanently; %s", x.Pattern, lostWarning)); err != nil {
		return err
	}
	probe, cancel := context.WithTimeout(ctx, x.Timeout)
	defer cancel()
	err := x.marks.CheckServer(probe)
	if err == nil {
		err = x.marks.Recover(ctx)
	}
	if x.skipUnusable = true; err == nil {
		err = x.handOverKeys(ctx)
	}
	if ctx.Err() != nil || err != nil && !errors.As(err, new(*cutover.Error)) {
		return errors.Join(err, ctx.Err())
	}
	if err != nil {
		fmt.Fprintf(x.Err, "warning: counters were not copied from Redis; if another copy exists, import it now: %v\n", err)
	}
	return x.disconnect(ctx, x.newJSON("here"), err == nil)
}

func (x *cutoverCommand) disconnect(ctx context.Context, j *cutoverJSON, redisWorks bool) error {
	if _, err := app.Ask(ctx, x.App, changeOfCutover, (*rpc.AdminConn).CutoverEnd, &seqpb.CutoverEndRequest{Id: x.ID}); err != nil {
		return err
	}
	if redisWorks {
		err := x.await(ctx, false, "still use Redis: keep it running until they have stopped")
		if err == nil {
			err = x.marks.Forget(ctx)
		}
		if err != nil {
			return fmt.Errorf("the cutover has ended, but its cleanup failed: %w", err)
		}
	}
	x.Result(j, "The cutover has ended; seqsvr no longer uses Redis. Take a backup now.\n")
	return nil
}
