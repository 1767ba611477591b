package operations

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func RedisCommand(a *app.App) *cobra.Command {
	list := &cobra.Command{
		Use:     "list",
		Short:   "Show the spaces of each Redis database, and the nodes that refuse one",
		Example: `  seqctl redis list`,
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return listDatabases(c.Context(), a) },
	}
	return app.Group(&cobra.Command{
		Use:   "redis",
		Short: "Show or change the spaces of Redis databases",
		Example: `  seqctl redis list
  seqctl redis map 1=staging`,
	}, list, redisMapCommand(a))
}

func redisMapCommand(a *app.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:   "map NUMBER=SPACE[+SPACE]...",
		Short: "Map Redis databases to spaces",
		Long: `Map Redis databases to spaces. With a space of uids and a space of names, integer keys count in
the first kind, and other keys in the second. The command returns once the connected nodes follow it.

No counter is copied, so the command asks before a database leaves its spaces. A node whose
redis_databases has other spaces for a database refuses that database.`,
		Example: `  seqctl redis map 1=staging
  seqctl redis map 0=uid+chat 3=orders`,
		RunE: func(c *cobra.Command, args []string) error { return mapDatabases(c, a, args, yes) },
	}
	app.YesFlag(c, &yes)
	return c
}

var mapCall = app.AdminCall{Interrupted: "it may or may not have been done: see seqctl redis list", See: "seqctl redis list"}

func mapDatabases(c *cobra.Command, a *app.App, args []string, yes bool) error {
	ctx := c.Context()
	if len(args) == 0 {
		return cli.Usagef("want a database and its spaces, like 1=staging or 0=uid+chat")
	}
	entries, err := rediskey.ParseDatabases(args)
	if err != nil {
		return cli.Usagef("%v", err)
	}
	routes, err := a.Routes(ctx)
	if err != nil {
		return err
	}
	if err := entries.Check(routes.Spaces); err != nil {
		return fmt.Errorf("%w: see seqctl space list", err)
	}
	before, err := allsets.RedisDatabases(ctx, a, routes)
	if err != nil {
		return err
	}
	if moved := movedDatabases(before, entries, routes.Spaces); moved != nil {
		what := fmt.Sprintf("move %s.\nKeys continue from their numbers in the new spaces, so they can restart at 1", strings.Join(moved, " and "))
		if err := a.Confirm(c, yes, what); err != nil {
			return err
		}
	}
	rep, err := app.Ask(ctx, a, mapCall, (*rpc.AdminConn).RedisMap, &seqpb.RedisMapRequest{Entries: args})
	if err != nil {
		return err
	}
	a.WarnOfUnconfirmed(rep)
	after := maps.Clone(before)
	maps.Copy(after, entries)
	printDatabases(ctx, a, after, routes.Spaces)
	return nil
}

// movedDatabases describes the entries that lead the keys of a database to other counters.
func movedDatabases(before, entries rediskey.Databases, spaces []terms.Space) (moved []string) {
	for _, n := range slices.Sorted(maps.Keys(entries)) {
		to, _ := entries.Select(n, spaces) // The caller has checked the entries.
		from, err := before.Select(n, spaces)
		if err != nil { // A database that is refused now may have counted in its default before.
			from, err = rediskey.Databases{}.Select(n, spaces)
		}
		if err == nil && from != to {
			moved = append(moved, fmt.Sprintf("database %d from %s to %s", n, from, to))
		}
	}
	return moved
}

func listDatabases(ctx context.Context, a *app.App) error {
	routes, err := a.Routes(ctx)
	if err != nil {
		return err
	}
	dbs, err := allsets.RedisDatabases(ctx, a, routes)
	if err == nil {
		printDatabases(ctx, a, dbs, routes.Spaces)
	}
	return err
}

type databaseJSON struct {
	Database int `json:"database"`
	// Spaces is empty if the database has none.
	Spaces string `json:"spaces"`
	// Mapped is false if the database has its default spaces.
	Mapped bool `json:"mapped"`
	// Refusals says why all nodes, or some, refuse keys of the database.
	Refusals []string `json:"refusals,omitempty"`
}

func printDatabases(ctx context.Context, a *app.App, dbs rediskey.Databases, spaces []terms.Space) {
	settings, err := allsets.RedisSettings(ctx, a)
	if err != nil {
		fmt.Fprintf(a.Err, "warning: the nodes' redis_databases were not compared with the cluster's: %v\n", err)
	}
	mentioned := maps.Clone(dbs)
	for _, setting := range settings {
		maps.Copy(mentioned, setting)
	}
	t := app.NewTable(">DATABASE", "SPACES", "SOURCE")
	for _, n := range mentioned.Numbers(spaces) {
		j := describeDatabase(n, dbs, settings, spaces)
		if j.Spaces == "" && j.Refusals == nil || a.AsJSON(j) {
			continue
		}
		if j.Spaces != "" {
			t.Row(fmt.Sprint(n), j.Spaces, map[bool]string{true: "mapped", false: "default"}[j.Mapped])
		}
		for _, refusal := range j.Refusals {
			fmt.Fprintf(a.Err, "warning: %s\n", refusal)
		}
	}
	a.PrintTable(t)
}

func describeDatabase(n int, dbs rediskey.Databases, settings map[string]rediskey.Databases, spaces []terms.Space) databaseJSON {
	j := databaseJSON{Database: n, Mapped: dbs[n] != nil}
	db, err := dbs.Select(n, spaces)
	switch {
	case err == nil:
		j.Spaces = db.String()
	case j.Mapped:
		j.Refusals = []string{err.Error()}
		for _, node := range slices.Sorted(maps.Keys(settings)) {
			if own, err := settings[node].Select(n, spaces); err == nil {
				j.Refusals = append(j.Refusals, fmt.Sprintf("by its own setting, node %s has %d=%s", node, n, own))
			}
		}
		return j
	}
	if err := dbs.AmbiguousNames(spaces); n == 0 && err != nil {
		j.Refusals = append(j.Refusals, err.Error())
	}
	for _, node := range slices.Sorted(maps.Keys(settings)) {
		if _, err := (rediskey.Node{Cluster: dbs, Setting: settings[node]}).Select(n, spaces); err != nil && settings[node][n] != nil {
			j.Refusals = append(j.Refusals, fmt.Sprintf("node %s refuses database %d: %v", node, n, err))
		}
	}
	return j
}
