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
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func SpaceCommand(a *app.App) *cobra.Command {
	return app.Group(&cobra.Command{
		Use:   "space",
		Short: "Show the spaces of keys, or add one",
		Example: `  seqctl space list
  seqctl space add inbox:name
  seqctl --space inbox alloc ann`,
	}, spaceListCommand(a), spaceAddCommand(a))
}

type spaceJSON struct {
	Name string `json:"name"`
	Kind string `json:"kind"`
	// MaxUID is there for uids only.
	MaxUID uint64 `json:"max_uid,omitempty"`
}

func spaceOf(s terms.Space) spaceJSON {
	j := spaceJSON{Name: s.Name, Kind: s.Kind.String()}
	if s.Kind == terms.KindUID {
		j.MaxUID = s.MaxUID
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
			t := app.NewTable("SPACE", "KEYS", "?>LARGEST")
			for _, s := range cl.Routes().Spaces {
				j := spaceOf(s)
				if a.AsJSON(j) {
					continue
				}
				largest := ""
				if s.Kind == terms.KindUID {
					largest = fmt.Sprint(s.MaxUID)
				}
				t.Row(j.Name, j.Kind+"s", largest)
			}
			a.PrintTable(t)
			return nil
		},
	}
}

func spaceAddCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "add NAME:KIND[:MAX]",
		Short: "Add a space of names, or of uids up to MAX; it cannot be removed",
		Example: `  seqctl space add inbox:name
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
			if err := AddSpace(c.Context(), a, s); err != nil {
				return err
			}
			if !a.AsJSON(spaceOf(s)) {
				fmt.Fprintf(&a.Out, "the cluster has space %s now\n", s)
			}
			return nil
		},
	}
}

// AddSpace adds a space and waits until it can be used.
func AddSpace(ctx context.Context, a *app.App, s terms.Space) error {
	how := app.AdminCall{Repeatable: true, Interrupted: "it may or may not have been done: see seqctl space list", See: "seqctl space list"}
	q := &seqpb.SpaceAddRequest{Space: &seqpb.Space{Name: s.Name, Kind: s.Kind.String(), MaxUid: s.MaxUID}}
	if _, err := app.Ask(ctx, a, how, (*rpc.AdminConn).SpaceAdd, q); err != nil {
		return err
	}
	return awaitSpace(ctx, a, s.Name)
}

// awaitSpace ends when every reachable server knows the space, so that the next command can use it.
func awaitSpace(ctx context.Context, a *app.App, name string) error {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	cl, err := a.Dial(ctx)
	if err != nil {
		return fmt.Errorf("space %s was added, but: %w", name, err)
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
		polls.Go(func() { lagging[i] = lacksSpace(ctx, a, addr, name) })
	}
	polls.Wait()
	// Other nodes may be cut off from the directory; the SDK retries at them.
	if i := slices.Index(lagging[:len(a.Servers)], true); i >= 0 {
		return fmt.Errorf("space %s was added, but %s has not heard of it yet: wait, and see seqctl space list", name, addrs[i])
	}
	return nil
}

// lacksSpace polls a node until it knows the space or fails to answer. It is true if ctx ends first.
func lacksSpace(ctx context.Context, a *app.App, addr, name string) bool {
	conn, err := a.Dialer.Seq(addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	for {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(a.Timeout, 2*time.Second))
		routes, err := conn.GetRoutes(call, &seqpb.RoutesRequest{})
		cancel()
		if err != nil || slices.ContainsFunc(routes.Spaces, func(s *seqpb.Space) bool { return s.Name == name }) {
			return false
		}
		if !notify.Pause(ctx, 10*time.Millisecond) {
			return true
		}
	}
}
