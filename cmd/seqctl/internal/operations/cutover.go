package operations

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/allocsvr/redis/cutover"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func CutoverCommand(a *app.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "cutover",
		Short: "Migrate counters from a Redis server while applications use them",
		Long: `Migrate counters from a Redis server while applications use them. Without a subcommand,
show the current phase and the next step.

  start   the Redis ports proxy to the old server; point applications at them one by one
  here    seqsvr allocates; clients that still use the old server get errors
  back    Redis allocates again, from the next number
  end     disconnect from Redis

An interrupted step can be repeated. See docs/use/replace-redis.md for the conditions.
The Redis password is read from REDIS_PASSWORD.`,
		Example: `  seqctl cutover start --redis 10.0.0.5:6379 --pattern 'seq:*'
  seqctl cutover
  seqctl cutover here
  seqctl cutover end`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			err := withCutover(a, c, cutoverFlags{}, func(x *cutoverCommand) error { return x.report(c.Context()) })
			if failure, ok := errors.AsType[*cutover.Error](err); ok && errors.As(failure, new(*net.OpError)) {
				return fmt.Errorf("%w: after a failover, run seqctl cutover start with the new address; if Redis is gone for good, see seqctl cutover end --help", err)
			}
			return err
		},
	}
	c.AddCommand(cutoverStartCommand(a), cutoverHereCommand(a), cutoverBackCommand(a), cutoverEndCommand(a))
	return c
}

const (
	// cutoverConns is the number of connections to the old Redis server. cutoverTimeout bounds one
	// call, and is long enough to outlast a failover.
	cutoverConns     = 4
	cutoverTimeout   = time.Minute
	listedClientsMax = 10
)

type cutoverCommand struct {
	*app.App
	access.Cutover
	cutoverFlags
	marks *cutover.Marks
}

type cutoverFlags struct{ yes, skipUnusable bool }

func (f *cutoverFlags) declare(c *cobra.Command) {
	app.YesFlag(c, &f.yes)
	c.Flags().BoolVar(&f.skipUnusable, "skip-unusable", false, "leave matching keys that are not string counters in Redis")
}

// confirm asks for confirmation or, with --yes, prints the same text as a warning.
func (x *cutoverCommand) confirm(c *cobra.Command, what string) error {
	if x.yes {
		fmt.Fprintf(x.Err, "warning: about to %s\n", what)
	}
	return x.Confirm(c, x.yes, what)
}

func openCutover(a *app.App, at access.Cutover, cl cutover.Cluster, flags cutoverFlags) *cutoverCommand {
	at.Password = os.Getenv("REDIS_PASSWORD")
	return &cutoverCommand{a, at, flags, cutover.Open(at, cl, cutoverConns, max(cutoverTimeout, a.Timeout))}
}

func withCutover(a *app.App, c *cobra.Command, flags cutoverFlags, do func(*cutoverCommand) error) error {
	at, err := askCutover(c.Context(), a)
	if err != nil {
		return err
	}
	if at == nil {
		return errors.New("there is no cutover: either it has ended, or seqctl cutover start has not been run")
	}
	cl, err := dialCounters(c.Context(), a)
	if err != nil {
		return err
	}
	defer cl.Close()
	x := openCutover(a, *at, cl, flags)
	defer x.marks.Close()
	return do(x)
}

func askCutover(ctx context.Context, a *app.App) (*access.Cutover, error) {
	rep, err := app.Ask(ctx, a, app.Question, (*rpc.AdminConn).CutoverGet, &seqpb.CutoverGetRequest{})
	c := rep.GetCutover()
	if err != nil || c == nil {
		return nil, err
	}
	return &access.Cutover{ID: c.Id, Addr: c.Addr, User: c.User, DB: c.Db, TLS: c.Tls, Pattern: c.Pattern, Names: c.Names, CA: c.Ca}, nil
}

// BeginCutover records a cutover in the cluster.
func BeginCutover(ctx context.Context, a *app.App, how app.AdminCall, c *access.Cutover) error {
	_, err := app.Ask(ctx, a, how, (*rpc.AdminConn).CutoverBegin, &seqpb.CutoverBeginRequest{Cutover: &seqpb.Cutover{
		Id: c.ID, Addr: c.Addr, User: c.User, Password: c.Password, Db: c.DB, Tls: c.TLS, Pattern: c.Pattern, Names: c.Names, Ca: c.CA,
	}})
	return err
}

var changeOfCutover = app.AdminCall{Interrupted: "it may or may not have been done: see seqctl cutover", See: "seqctl cutover"}

type cutoverJSON struct {
	Redis   string `json:"redis"`
	Pattern string `json:"pattern"`
	// Counts is "there" while the old Redis server issues the numbers, and "here" while seqsvr
	// does.
	Counts string `json:"counts"`
	// The seqsvr nodes that are connected to the old Redis server (Asking), and those that are not
	// (Missing).
	Asking  []string `json:"asking"`
	Missing []string `json:"missing"`
	// Direct lists the Redis clients that bypass seqsvr and still connect to the old Redis server.
	Direct []cutover.Other `json:"direct"`
	// DirectUnknown is true if Redis refused to list its clients, so Direct may be incomplete.
	DirectUnknown bool `json:"direct_unknown,omitempty"`
	// Starting is true until "cutover start" has finished. Requests for keys that match the pattern
	// are refused meanwhile.
	Starting bool `json:"starting,omitempty"`
	// Unfinished is true while the last cutover command has keys left to transfer. The command is
	// either still running or was interrupted.
	Unfinished bool `json:"unfinished,omitempty"`

	// incomplete is set if the lists of nodes lack a Set. That must not block the way back to Redis.
	incomplete error
}

func (x *cutoverCommand) newJSON(counts string) *cutoverJSON {
	return &cutoverJSON{Redis: x.Addr, Pattern: x.Pattern, Counts: counts, Asking: []string{}, Missing: []string{}, Direct: []cutover.Other{}}
}

func (j *cutoverJSON) directClients() string {
	if j.DirectUnknown {
		return "an unknown number of"
	}
	return strconv.Itoa(len(j.Direct))
}

func (x *cutoverCommand) currentState(ctx context.Context) (*cutoverJSON, error) {
	state, err := x.marks.State(ctx)
	if err != nil {
		return nil, err
	}
	st, err := allsets.Ask(ctx, x.App)
	if err != nil {
		return nil, err
	}
	j := x.newJSON("there")
	j.incomplete = st.Incomplete()
	j.Starting, j.Unfinished = state.Starting, state.Unfinished
	if state.Here {
		j.Counts = "here"
	}
	for _, set := range st.Sets {
		for _, n := range set.Allocs {
			switch {
			case n.RedisAddr == "":
			case state.Nodes[n.ID]:
				j.Asking = append(j.Asking, n.ID)
			default:
				j.Missing = append(j.Missing, n.ID)
			}
		}
	}
	direct, err := x.marks.Others(ctx)
	j.Direct, j.DirectUnknown = append(j.Direct, direct...), err != nil
	return j, nil
}

const nodesTimeout = 20 * time.Second

// The await method waits until all nodes that serve the Redis protocol have connected to the old
// Redis server. If asking is false, it waits until all have disconnected.
func (x *cutoverCommand) await(ctx context.Context, asking bool, but string) error {
	for end := time.Now().Add(max(x.Timeout, nodesTimeout)); ; {
		j, err := x.currentState(ctx)
		if err != nil {
			return err
		}
		left := j.Missing
		if !asking {
			left = j.Asking
		}
		if asking && j.incomplete != nil {
			return fmt.Errorf("not every Redis port is known to have joined the cutover: %w", j.incomplete)
		}
		if len(left) == 0 {
			return nil
		}
		if time.Now().After(end) || !notify.Pause(ctx, app.AdminRetry) {
			return fmt.Errorf("%s %s", strings.Join(left, ", "), but)
		}
	}
}

func (x *cutoverCommand) report(ctx context.Context) error {
	j, err := x.currentState(ctx)
	if err != nil {
		return err
	}
	if j.incomplete != nil {
		fmt.Fprintf(x.Err, "warning: not all nodes are listed: %v\n", j.incomplete)
	}
	if x.AsJSON(j) {
		return nil
	}
	where, next := "at "+x.Addr, "point applications at a Redis port, one by one; then: seqctl cutover here"
	if j.Counts == "here" {
		where, next = "here", "block application access to Redis; then: seqctl cutover end (or, to go back: seqctl cutover back)"
	}
	if j.Unfinished {
		step := "start or back"
		if j.Counts == "here" {
			step = "here"
		}
		next = "the last step has not reached every key: unless it is still running, repeat seqctl cutover " + step
	}
	if j.Starting {
		next = cutover.ErrStarting.Error()
	}
	if len(j.Missing) > 0 {
		next = "check why these nodes are not connected to Redis: " + strings.Join(j.Missing, ", ")
	}
	fmt.Fprintf(&x.Out, "counting  %s\nnodes     %d connected to Redis\nnext      %s\nclients   Redis has %s direct clients\n", where, len(j.Asking), next, j.directClients())
	for _, d := range j.Direct[:min(listedClientsMax, len(j.Direct))] {
		fmt.Fprintf(&x.Out, "          %s %s: %s, %d s ago\n", d.Addr, d.Name, d.Command, d.IdleSeconds)
	}
	return nil
}
