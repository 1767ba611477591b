package operations

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func SpaceCommand(a *app.App) *cobra.Command {
	return app.Group(&cobra.Command{
		Use:   "space",
		Short: "Show, add or switch the spaces of keys",
		Example: `  seqctl space list
  seqctl space add inbox:name
  seqctl --space inbox alloc ann`,
	}, spaceListCommand(a), spaceAddCommand(a), spaceSetCommand(a))
}

type spaceJSON struct {
	Name string `json:"name"`
	Kind string `json:"kind"`
	// MaxUID is set only for uid spaces.
	MaxUID uint64 `json:"max_uid,omitempty"`
	Exact  bool   `json:"exact"`
	// MaxJump is set only if the space limits jumps.
	MaxJump uint64 `json:"max_jump,omitempty"`
	// SnowflakeWorkers is set only if the space restricts them.
	SnowflakeWorkers string `json:"snowflake_workers,omitempty"`
}

func spaceOf(s terms.Space) spaceJSON {
	j := spaceJSON{Name: s.Name, Kind: s.Kind.String(), Exact: s.Exact, MaxJump: uint64(s.MaxJump)}
	if s.Kind == terms.KindUID {
		j.MaxUID = s.MaxUID
	}
	if s.Workers != (terms.Workers{}) {
		j.SnowflakeWorkers = s.Workers.String()
	}
	return j
}

func spaceListCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "Show the cluster's spaces; by default the first is Redis database 0, the next 1, and so on",
		Example: `  seqctl space list
  seqctl space list --output json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(c.Context(), a.Timeout)
			defer cancel()
			cl, err := a.Dial(ctx)
			if err != nil {
				return err
			}
			defer cl.Close()
			t := app.NewTable("SPACE", "KEYS", "EXACT", "?>LARGEST", "?>MAX JUMP", "?WORKERS")
			for _, s := range cl.Routes().Spaces {
				j := spaceOf(s)
				if a.AsJSON(j) {
					continue
				}
				largest, maxJump := "", ""
				if s.Kind == terms.KindUID {
					largest = fmt.Sprint(s.MaxUID)
				}
				if s.MaxJump != 0 {
					maxJump = fmt.Sprint(s.MaxJump)
				}
				t.Row(j.Name, j.Kind+"s", map[bool]string{true: "yes", false: "no"}[s.Exact], largest, maxJump, j.SnowflakeWorkers)
			}
			a.PrintTable(t)
			return nil
		},
	}
}

func spaceAddCommand(a *app.App) *cobra.Command {
	var exact bool
	cmd := &cobra.Command{
		Use:   "add NAME:KIND[:MAX]",
		Short: "Add a space of names, or of uids up to MAX; it cannot be removed",
		Example: `  seqctl space add inbox:name
  seqctl space add chat:name --exact
  seqctl space add device:uid
  seqctl space add device:uid:1000000
  seqctl space add member:uid:18446744073709551615   # for snowflakes and other large uids`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef("want one space, like inbox:name or device:uid:1000000, got %d", len(args))
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			s, err := terms.ParseSpace(args[0])
			if err != nil {
				return cli.Usagef("%v", err)
			}
			if s.Exact && !exact && c.Flags().Changed("exact") {
				return cli.Usagef("%q contradicts --exact=false: drop one of them", args[0])
			}
			s.Exact = s.Exact || exact
			if s, err = addSpace(c.Context(), a, s); err != nil {
				return err
			}
			if !a.AsJSON(spaceOf(s)) {
				fmt.Fprintf(&a.Out, "the cluster has %sspace %s now\n", map[bool]string{true: "the exact "}[s.Exact], s)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&exact, "exact", false, "commit each allocation with its request ID, so that a machine loss skips no number")
	return cmd
}

// AddSpace adds a space and waits until it can be used.
func AddSpace(ctx context.Context, a *app.App, s terms.Space) error {
	_, err := addSpace(ctx, a, s)
	return err
}

func addSpace(ctx context.Context, a *app.App, s terms.Space) (terms.Space, error) {
	if s.Exact {
		if err := requireVersion(ctx, a, "exact spaces", state.RoundVersion); err != nil {
			return terms.Space{}, err
		}
	}
	q := &seqpb.SpaceAddRequest{Space: &seqpb.Space{Name: s.Name, Kind: s.Kind.String(), MaxUid: s.MaxUID, Exact: s.Exact}}
	rep, err := app.Ask(ctx, a, spaceCall, (*rpc.AdminConn).SpaceAdd, q)
	if err != nil {
		return terms.Space{}, err
	}
	return confirmSpace(ctx, a, rep.Space)
}

// SetExact turns a space's exact mode on or off, and waits until every Set has switched.
func SetExact(ctx context.Context, a *app.App, name string, exact bool) (terms.Space, error) {
	s, err := changeSpace(ctx, a, &seqpb.Space{Name: name, Exact: exact}, status.SettingExact)
	interrupted := app.Interruption(app.AdminCall{Interrupted: "the switch continues: run the command again to wait for it to finish"})
	for err == nil {
		var all []answers.Set
		if all, err = AllSets(ctx, a, ""); err != nil {
			if ctx.Err() != nil { // The error of AllSets would say that nothing was changed.
				return s, interrupted
			}
			return s, fmt.Errorf("space %s was switched, but not all Sets have confirmed it: %w", name, err)
		}
		if !slices.ContainsFunc(all, func(set answers.Set) bool { return slices.Contains(set.Said.ExactSpaces, name) != exact }) {
			break
		}
		if !notify.Pause(ctx, 50*time.Millisecond) {
			return s, interrupted
		}
	}
	return s, err
}

var spaceCall = app.AdminCall{Interrupted: "it may or may not have been done: see seqctl space list", See: "seqctl space list"}

func changeSpace(ctx context.Context, a *app.App, to *seqpb.Space, setting string) (terms.Space, error) {
	feature, version := "exact spaces", uint32(state.RoundVersion)
	if setting != status.SettingExact {
		feature, version = "these settings", state.SpaceSettingsVersion
	}
	if err := requireVersion(ctx, a, feature, version); err != nil {
		return terms.Space{}, err
	}
	rep, err := app.Ask(ctx, a, spaceCall, (*rpc.AdminConn).SpaceSet, &seqpb.SpaceSetRequest{Space: to, Setting: setting})
	if err != nil {
		return terms.Space{}, err
	}
	return confirmSpace(ctx, a, rep.Space)
}

// requireVersion refuses a feature whose request older servers would ignore or misread.
func requireVersion(ctx context.Context, a *app.App, feature string, version uint32) error {
	all, err := AllSets(ctx, a, "")
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(all, func(s answers.Set) bool { return s.ClusterVersion < version }); i >= 0 {
		return fmt.Errorf("%s need cluster version %d, and set %s is at version %d: finish upgrading all nodes first",
			feature, version, all[i].Name, all[i].ClusterVersion)
	}
	return nil
}

// confirmSpace returns the space of a reply, once the servers know it.
func confirmSpace(ctx context.Context, a *app.App, recorded *seqpb.Space) (terms.Space, error) {
	spaces, err := status.ParseSpaces([]*seqpb.Space{recorded})
	if err != nil {
		return terms.Space{}, err
	}
	return spaces[0], awaitSpace(ctx, a, spaces[0])
}

// awaitSpace waits until every reachable server knows the space, so that the next command can use
// it.
func awaitSpace(ctx context.Context, a *app.App, space terms.Space) error {
	name := space.Name
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	cl, err := a.Dial(ctx)
	if err != nil {
		return fmt.Errorf("space %s was recorded, but: %w", name, err)
	}
	defer cl.Close()
	addrs := slices.Clone(a.Servers)
	for _, set := range cl.Routes().Sets {
		for _, n := range set.Nodes {
			addrs = append(addrs, n.Addr)
		}
	}
	lagging := make([]bool, len(addrs))
	var polls sync.WaitGroup
	for i, addr := range addrs {
		polls.Go(func() { lagging[i] = lacksSpace(ctx, a, addr, space) })
	}
	polls.Wait()
	// Fail only if a node in --server lacks the new space. Other nodes may be partitioned, and the
	// SDK retries calls to them anyway.
	if i := slices.Index(lagging[:len(a.Servers)], true); i >= 0 {
		return fmt.Errorf("space %s was recorded, but %s has not received it yet: wait, and see seqctl space list", name, addrs[i])
	}
	return nil
}

// lacksSpace polls a node until it learns of the space. It returns true on a timeout, and false if
// the node has the space or is unreachable.
func lacksSpace(ctx context.Context, a *app.App, addr string, space terms.Space) bool {
	conn, err := a.Dialer.Seq(addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	for {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(a.Timeout, 2*time.Second))
		routes, err := conn.GetRoutes(call, &seqpb.RoutesRequest{})
		cancel()
		if err != nil || slices.ContainsFunc(routes.Spaces, func(s *seqpb.Space) bool {
			return s.Name == space.Name && s.SwitchedMs >= space.SwitchedMS && s.Revision >= space.Revision
		}) {
			return false
		}
		if !notify.Pause(ctx, 10*time.Millisecond) {
			return true
		}
	}
}
