package operations

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// spaceAdding holds the flags of seqctl space add.
type spaceAdding struct {
	*app.App
	exact, yes bool
}

func spaceAddCommand(a *app.App) *cobra.Command {
	s := &spaceAdding{App: a}
	cmd := &cobra.Command{
		Use:   "add NAME:KIND[:MAX]",
		Short: "Add a space of names, or of uids up to MAX",
		Long: `Add a space of names, or of uids up to MAX.

The name, the kind and MAX cannot be changed later, and the name of a dropped space
cannot be used again. On a terminal, the command therefore asks first.`,
		Example: `  seqctl space add inbox:name
  seqctl space add chat:name --exact
  seqctl space add device:uid
  seqctl space add device:uid:1000000
  seqctl space add member:uid:18446744073709551615   # for snowflakes and other large uids`,
		Args: app.One("one space, like inbox:name or device:uid:1000000"),
		RunE: s.run,
	}
	cmd.Flags().BoolVar(&s.exact, "exact", false,
		"commit each allocation with its request ID, so that a machine loss skips no number")
	app.YesFlag(cmd, &s.yes)
	return cmd
}

func (s *spaceAdding) run(c *cobra.Command, args []string) error {
	space, err := terms.ParseSpace(args[0])
	if err != nil {
		return cli.Usagef("%v", err)
	}
	if space.Exact && !s.exact && c.Flags().Changed("exact") {
		return cli.Usagef("%q contradicts --exact=false: drop one of them", args[0])
	}
	space.Exact = space.Exact || s.exact
	if err := s.catchSlips(c, space); err != nil {
		return err
	}
	if space, err = AddSpace(c.Context(), s.App, space); err != nil {
		return err
	}
	s.Result(spaceOf(space), "the cluster has %sspace %s now\n", map[bool]string{true: "the exact "}[space.Exact], space)
	return nil
}

// catchSlips warns of a similar name and of an effect on Redis clients, and asks an operator at a terminal. Scripts are not asked, because
// released ones do not pass --yes.
func (s *spaceAdding) catchSlips(c *cobra.Command, space terms.Space) error {
	// If the servers do not answer, the request to add the space reports that.
	if routes, err := allsets.Routes(c.Context(), s.App); err == nil {
		if _, exists := routes.Space(space.Name); exists {
			return nil // The cluster changes nothing, or says why it refuses.
		}
		after := append(slices.Clip(routes.Spaces), space)
		if err := (rediskey.Databases{}).AmbiguousNames(after); err != nil && rediskey.ForChat(routes.Spaces) == nil && allsets.HasRedisPort(routes) {
			fmt.Fprintf(s.Err, "warning: unless you have mapped Redis database 0, it will refuse names, because %v\n", err)
		}
		for _, name := range terms.LiveNames(routes.Spaces) {
			if strings.EqualFold(name, space.Name) {
				fmt.Fprintf(s.Err, "warning: %s differs from the space %s only in case, and has counters of its own\n",
					space.Name, name)
			}
		}
	}
	if !cli.IsTerminal(c.InOrStdin()) {
		return nil
	}
	keys, fixed := "names", "Its name and its kind"
	if space.Kind == terms.KindUID {
		keys, fixed = fmt.Sprintf("uids from 0 to %d", space.MaxUID), "Its name, its kind and its largest uid"
	}
	return s.Confirm(c, s.yes, fmt.Sprintf("add the space %s, whose keys are %s.\n"+
		"%s cannot be changed later. It can be dropped, but its name is never free again", space.Name, keys, fixed))
}
