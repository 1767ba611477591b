package security

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func userUpdateCommand(a *app.App) *cobra.Command {
	var u seqpb.User
	var allSpaces bool
	c := &cobra.Command{
		Use:   "update NAME [--role ROLE] [--space SPACE] [--prefix PREFIX] [--rate N]",
		Short: "Change a user's rights, keeping its token",
		Long: `Change a user's rights, keeping its token. Only what is given changes. The change also
applies to open connections.`,
		Example: `  seqctl user update im --role operate
  seqctl user update im --space chat --prefix im:
  seqctl user update im --all-spaces --rate 0`,
		Args: oneUser,
		RunE: func(c *cobra.Command, args []string) error {
			u.Name = args[0]
			fields := slices.DeleteFunc([]string{"role", "space", "prefix", "rate"}, func(f string) bool { return !c.Flags().Changed(f) })
			if allSpaces && (slices.Contains(fields, "space") || u.Prefix != "") {
				return cli.Usagef("--all-spaces cannot be combined with --space or --prefix")
			}
			if allSpaces {
				u.Space, fields = "", append(fields, "space", "prefix")
			}
			if len(fields) == 0 {
				return cli.Usagef("nothing to change: pass --role, --space, --all-spaces, --prefix or --rate")
			}
			if _, err := access.ParseRole(u.Role); err != nil && c.Flags().Changed("role") {
				return cli.Usagef("--%v", err)
			}
			if err := updateUser(c.Context(), a, &u, fields...); err != nil {
				return err
			}
			a.Result(map[string]any{"name": u.Name, "changed": fields}, "%s updated\n", u.Name)
			return nil
		},
	}
	c.Flags().StringVar(&u.Role, "role", "", "read, allocate, operate or admin")
	c.Flags().StringVar(&u.Prefix, "prefix", "", `restrict the user to names with this prefix; "" for all of its space`)
	c.Flags().Uint32Var(&u.Rate, "rate", 0, "maximum calls, and numbers, per second on each node; 0 for unlimited")
	c.Flags().BoolVar(&allSpaces, "all-spaces", false, "lift the restriction to a space and a prefix")
	declareSpaces(c, &u)
	return c
}

func updateUser(ctx context.Context, a *app.App, u *seqpb.User, fields ...string) error {
	return changeUser(ctx, a, &seqpb.UserAddRequest{Update: &seqpb.UserUpdate{User: u, Fields: fields}})
}
