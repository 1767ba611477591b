package operations

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/marks"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func CutoverCommand(a *app.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "cutover",
		Short: "Take counters over from a Redis server while applications use them",
		Long: `Take counters over from a Redis server while applications use them. Without a further
word: how far it is, and what comes next. The steps are

  start   the Redis ports ask the old server, which counts on; give your applications
          the address of a Redis port now, one by one
  here    the counters count here; whoever still uses the old server gets errors
  back    they count there again, at exactly the next number
  end     nothing is asked of the old server any more

Each can be repeated. docs/use/cutover.md has the conditions. The password of the old server
is taken from REDIS_PASSWORD.`,
		Example: `  seqctl cutover start --redis 10.0.0.5:6379 --pattern 'seq:*'
  seqctl cutover
  seqctl cutover here
  seqctl cutover end`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return withCutover(a, c, func(x *cutover) error { return x.report(c.Context()) })
		},
	}
	c.AddCommand(cutoverStartCommand(a), cutoverHereCommand(a), cutoverBackCommand(a), cutoverEndCommand(a))
	return c
}

const (
	// cutoverConns is how many connections to the old server there are, and cutoverPatience
	// how long one answer may take. A cluster that fails over is back by then.
	cutoverConns    = 4
	cutoverPatience = time.Minute
	// saidKeysMax is how many keys, or clients, are told one by one.
	saidKeysMax = 10
)

// cutover is the one that is on, and its old server.
type cutover struct {
	*app.App
	access.Cutover
	marks *marks.Marks
}

func openCutover(a *app.App, at access.Cutover) *cutover {
	at.Password = os.Getenv("REDIS_PASSWORD")
	return &cutover{a, at, marks.Open(at, cutoverConns, max(cutoverPatience, a.Timeout))}
}

func withCutover(a *app.App, c *cobra.Command, do func(*cutover) error) error {
	at, err := askCutover(c.Context(), a)
	if err != nil {
		return err
	}
	if at == nil {
		return errors.New("there is no cut-over: begin one with seqctl cutover start")
	}
	x := openCutover(a, *at)
	defer x.marks.Close()
	return do(x)
}

// cutover is the one that the cluster knows of; nil for none.
func askCutover(ctx context.Context, a *app.App) (*access.Cutover, error) {
	rep, err := app.Ask(ctx, a, app.Question, (*rpc.AdminConn).CutoverGet, &seqpb.CutoverGetRequest{})
	c := rep.GetCutover()
	if err != nil || c == nil {
		return nil, err
	}
	return &access.Cutover{ID: c.Id, Addr: c.Addr, User: c.User, DB: c.Db, TLS: c.Tls, Pattern: c.Pattern, Names: c.Names}, nil
}

var changeOfCutover = app.AdminCall{Interrupted: "it may or may not have been done: see seqctl cutover", See: "seqctl cutover"}

func cutoverStartCommand(a *app.App) *cobra.Command {
	at := access.Cutover{}
	var yes bool
	c := &cobra.Command{
		Use:   "start --redis HOST:PORT --pattern 'seq:*'",
		Short: "Have the Redis ports ask the old server, which counts on",
		Long: `Have the Redis ports ask the old server, which counts on. When this is done every node
does so, and applications can be given the address of any Redis port, one by one.
Until the end these keys are refused by all other ports.`,
		Example: `  seqctl cutover start --redis 10.0.0.5:6379 --pattern 'seq:*'
  REDIS_PASSWORD=… seqctl cutover start --redis im.example.org:6380 --redis-tls --pattern '*'`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if at.Addr == "" || at.Pattern == "" {
				return cli.Usagef("want --redis HOST:PORT and --pattern")
			}
			return startCutover(a, c, at, yes)
		},
	}
	fs := c.Flags()
	fs.StringVar(&at.Addr, "redis", "", "HOST:PORT of the old server, as the nodes reach it too")
	fs.StringVar(&at.Pattern, "pattern", "", "which keys are counters: * for any characters, ? for one")
	fs.Uint32Var(&at.DB, "db", 0, "database of the old server")
	fs.StringVar(&at.User, "user", "", "user of the old server")
	fs.BoolVar(&at.TLS, "redis-tls", false, "the old server is reached by TLS")
	app.YesFlag(c, &yes)
	return c
}

func startCutover(a *app.App, c *cobra.Command, at access.Cutover, yes bool) error {
	ctx := c.Context()
	on, err := askCutover(ctx, a)
	if err != nil {
		return err
	}
	if on != nil {
		at.ID, at.Names = on.ID, on.Names
		if *on != at {
			return fmt.Errorf("there is a cut-over of %s from %s already: see seqctl cutover", on.Pattern, on.Addr)
		}
	} else {
		at.ID = uuid.NewString()
		if at.Names, err = namesOfRedis(ctx, a); err != nil {
			return err
		}
	}
	if err := at.Check(); err != nil {
		return cli.Usagef("%v", err)
	}
	x := openCutover(a, at)
	defer x.marks.Close()
	if on == nil {
		dangers, err := x.marks.Dangers(ctx)
		if err != nil {
			return fmt.Errorf("%w: check --redis, --db, --user and REDIS_PASSWORD", err)
		}
		if len(dangers) > 0 {
			if err := a.Confirm(c, yes, fmt.Sprintf("rely on a server that may lose counters: %s", strings.Join(dangers, "; "))); err != nil {
				return err
			}
		}
		if err := x.marks.Begin(ctx); err != nil {
			return err
		}
		q := &seqpb.CutoverBeginRequest{Cutover: &seqpb.Cutover{
			Id: x.ID, Addr: x.Addr, User: x.User, Password: x.Password, Db: x.DB, Tls: at.TLS, Pattern: x.Pattern, Names: x.Names,
		}}
		if _, err := app.Ask(ctx, a, changeOfCutover, (*rpc.AdminConn).CutoverBegin, q); err != nil {
			return err
		}
	}
	if err := x.await(ctx, true, "do not ask the old server yet: can they reach it? see their logs, and run this again before any application is switched"); err != nil {
		return err
	}
	return x.report(ctx)
}

// namesOfRedis is the space of the names on database 0 of the Redis ports.
func namesOfRedis(ctx context.Context, a *app.App) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	cl, err := a.Dial(ctx)
	if err != nil {
		return "", err
	}
	defer cl.Close()
	spaces := cl.Routes().Spaces
	names := slices.IndexFunc(spaces, func(s terms.Space) bool { return s.Kind == terms.KindName })
	if names < 0 || spaces[0].Name != terms.DefaultSpace {
		return "", fmt.Errorf("the keys have no place here: they need %s as the first space, and one of names", terms.DefaultSpace)
	}
	return spaces[names].Name, nil
}

// cutoverJSON is how far a cut-over is.
type cutoverJSON struct {
	Redis   string `json:"redis"`
	Pattern string `json:"pattern"`
	// Counts is "there", at the old server, or "here".
	Counts string `json:"counts"`
	// Asking are the nodes that ask the old server, Missing those that do not yet.
	Asking  []string `json:"asking"`
	Missing []string `json:"missing"`
	// Direct are the clients that are connected to the old server itself.
	Direct []marks.Other `json:"direct"`
}

func (x *cutover) now(ctx context.Context) (*cutoverJSON, error) {
	state, err := x.marks.State(ctx)
	if err != nil {
		return nil, err
	}
	st, err := askStatus(ctx, x.App)
	if err != nil {
		return nil, err
	}
	j := &cutoverJSON{Redis: x.Addr, Pattern: x.Pattern, Counts: "there", Asking: []string{}, Missing: []string{}}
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
	j.Direct, err = x.marks.Others(ctx)
	return j, err
}

// nodesPatience is more than a node needs to hear of a cut-over or of its end, and to act on it.
const nodesPatience = 20 * time.Second

// await waits until all nodes with a Redis port ask the old server, or none does. but says
// what it means that some are not there yet.
func (x *cutover) await(ctx context.Context, asking bool, but string) error {
	for end := time.Now().Add(max(x.Timeout, nodesPatience)); ; {
		j, err := x.now(ctx)
		if err != nil {
			return err
		}
		left := j.Missing
		if !asking {
			left = j.Asking
		}
		if len(left) == 0 {
			return nil
		}
		if time.Now().After(end) || !notify.Pause(ctx, app.AdminRetry) {
			return fmt.Errorf("%s %s", strings.Join(left, ", "), but)
		}
	}
}

func (x *cutover) report(ctx context.Context) error {
	j, err := x.now(ctx)
	if err != nil {
		return err
	}
	if x.AsJSON(j) {
		return nil
	}
	where, next := "at "+x.Addr, "give applications the address of a Redis port, one by one; then: seqctl cutover here"
	if j.Counts == "here" {
		where, next = "here", "close the old server to applications; then: seqctl cutover end (or, to go back: seqctl cutover back)"
	}
	if len(j.Missing) > 0 {
		next = "find out why these nodes do not ask the old server: " + strings.Join(j.Missing, ", ")
	}
	fmt.Fprintf(&x.Out, "counting  %s\nnodes     %d ask the old server\nnext      %s\nclients   %d are connected to the old server themselves\n", where, len(j.Asking), next, len(j.Direct))
	for _, d := range j.Direct[:min(saidKeysMax, len(j.Direct))] {
		fmt.Fprintf(&x.Out, "          %s %s: %s, %d s ago\n", d.Addr, d.Name, d.Command, d.IdleSeconds)
	}
	return nil
}
