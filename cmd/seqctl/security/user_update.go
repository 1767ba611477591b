package security

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/leaderconn"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func userUpdateCommand(a *app.App) *cobra.Command {
	var u seqpb.User
	var allSpaces bool
	c := &cobra.Command{
		Use:   "update NAME [--role ROLE] [--space SPACE] [--prefix PREFIX] [--rate N]",
		Short: "Change a user's rights, keeping its token",
		Long: `Change a user's rights, keeping its token. Only what is given changes, and open
connections follow within a second.`,
		Example: `  seqctl user update im --role operate
  seqctl user update im --space conv --prefix im:
  seqctl user update im --all-spaces --rate 0`,
		Args: oneUser,
		RunE: func(c *cobra.Command, args []string) error {
			u.Name, u.Space = args[0], a.Space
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
			if !a.AsJSON(map[string]any{"name": u.Name, "changed": fields}) {
				fmt.Fprintf(&a.Out, "%s updated\n", u.Name)
			}
			return nil
		},
	}
	c.Flags().StringVar(&u.Role, "role", "", "read, allocate, operate or admin")
	c.Flags().StringVar(&u.Prefix, "prefix", "", `restrict the user to names with this prefix; "" for all of its space`)
	c.Flags().Uint32Var(&u.Rate, "rate", 0, "maximum calls, and numbers, per second on each node; 0 for unlimited")
	c.Flags().BoolVar(&allSpaces, "all-spaces", false, "lift the restriction to a space and a prefix")
	return c
}

func updateUser(ctx context.Context, a *app.App, u *seqpb.User, fields ...string) error {
	_, err := app.Ask(ctx, a, changeOfUsers, (*rpc.AdminConn).UserAdd, &seqpb.UserAddRequest{Update: &seqpb.UserUpdate{User: u, Fields: fields}})
	return err
}

func userRotateCommand(a *app.App) *cobra.Command {
	var finish bool
	c := &cobra.Command{
		Use:   "rotate NAME [--finish]",
		Short: "Give a user a new token, while the former one stays valid",
		Long: `Give a user a new token and print it. The former token stays valid, and is listed as the
user NAME` + access.OldTokenSuffix + `, until --finish revokes it.`,
		Example: `  seqctl user rotate im > im.token.new
  seqctl user rotate im --finish      # once the application uses the new token`,
		Args: oneUser,
		RunE: func(c *cobra.Command, args []string) error {
			if finish {
				return finishUserRotation(c.Context(), a, args[0])
			}
			token := access.NewToken()
			hash := access.HashToken(token)
			if err := updateUser(c.Context(), a, &seqpb.User{Name: args[0], TokenHash: hash[:]}, "token_hash"); err != nil {
				return err
			}
			if !a.AsJSON(map[string]string{"name": args[0], "token": token}) {
				fmt.Fprintln(&a.Out, token)
				fmt.Fprintf(a.Err, "This is the new token of %s. It cannot be shown again. To revoke the former one: seqctl user rotate %[1]s --finish\n", args[0])
			}
			return nil
		},
	}
	c.Flags().BoolVar(&finish, "finish", false, "revoke the former token")
	return c
}

// finishUserRotation revokes a user's previous token. It fails if there is none, so that a mistyped
// user name does not look like a successful revocation.
func finishUserRotation(ctx context.Context, a *app.App, name string) error {
	former := name + access.OldTokenSuffix
	_, err := app.Ask(ctx, a, changeOfUsers, (*rpc.AdminConn).UserRemove, &seqpb.UserRemoveRequest{Name: former})
	if err == nil {
		if !a.AsJSON(map[string]any{"name": name, "revoked": true}) {
			fmt.Fprintf(&a.Out, "the former token of %s is revoked\n", name)
		}
		return nil
	}
	if leaderconn.RefusalOf(err).GetCode() != seqpb.RefusalCode_REFUSAL_INVALID {
		return err
	}
	list, listErr := app.Ask(ctx, a, app.Question, (*rpc.AdminConn).UserList, &seqpb.UserListRequest{})
	exists := func(name string) bool {
		return slices.ContainsFunc(list.GetUsers(), func(u *seqpb.User) bool { return u.Name == name })
	}
	switch {
	case listErr != nil || exists(former):
		return err
	case !exists(name):
		return fmt.Errorf("there is no user %q: see seqctl user list", name)
	}
	return fmt.Errorf("no rotation is pending for %s: it is already finished or was never started, so there is no former token to revoke", name)
}
