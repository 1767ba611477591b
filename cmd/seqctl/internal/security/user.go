package security

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func UserCommand(a *app.App) *cobra.Command {
	return app.Group(&cobra.Command{
		Use:   "user",
		Short: "Manage users and their roles",
		Long: `Manage users and their roles. Adding the first user turns authentication on for all
callers. See docs/operate/security.md for how to do that without downtime.

A command returns once the connected nodes enforce its change. It warns of any node
that has not confirmed that in time.`,
		Example: `  seqctl user add ann --role admin --out ann.token
  seqctl --token-file ann.token user add im --role allocate --space chat --out im.token
  seqctl --token-file ann.token user list
  seqctl --token-file ann.token user remove im`,
	}, userAddCommand(a), userUpdateCommand(a), userRotateCommand(a), userListCommand(a), userRemoveCommand(a))
}

type UserJSON struct {
	Name   string `json:"name"`
	Role   string `json:"role"`
	Space  string `json:"space,omitempty"`
	Prefix string `json:"prefix,omitempty"`
	Rate   uint32 `json:"rate,omitempty"`
	// Token is set only in the output of user add without --out.
	Token string `json:"token,omitempty"`
	// HasToken is false for a user who logs in with a certificate, and for the anonymous user.
	HasToken bool `json:"has_token"`
}

func userOf(u *seqpb.User, token string) UserJSON {
	return UserJSON{u.Name, u.Role, u.Space, u.Prefix, u.Rate, token, u.HasToken}
}

func userAddCommand(a *app.App) *cobra.Command {
	var u seqpb.User
	var noToken bool
	var out tokenFile
	var env string
	c := &cobra.Command{
		Use:   "add NAME --role read|allocate|operate|admin",
		Short: "Add a user, and print or save its login token",
		Long: `Add a user, and print or save its login token. The token is generated locally and only its
hash is stored, so it cannot be shown again. A user with a client certificate of the same name
needs no token. The user "anonymous" applies to callers that have not logged in.

With --env, the token goes into an environment file for the SDKs of all four languages, together
with the HTTP addresses of the running nodes, the path of the CA file and the cluster ID.`,
		Example: `  seqctl user add ann --role admin --out ann.token
  seqctl user add im --role allocate --space chat --prefix im: --rate 50000 --out im.token
  seqctl user add app --role allocate --space chat --space uid --env app.env
  seqctl user add anonymous --role read`,
		Args: oneUser,
		RunE: func(c *cobra.Command, args []string) error {
			u.Name = args[0]
			if _, err := access.ParseRole(u.Role); err != nil {
				return cli.Usagef("--%v", err)
			}
			if strings.HasSuffix(u.Name, access.OldTokenSuffix) {
				return cli.Usagef("names that end in %s are reserved for seqctl user rotate", access.OldTokenSuffix)
			}
			if err := checkPaths(c, "out", "env"); err != nil {
				return err
			}
			withToken := !noToken && u.Name != access.Anonymous
			switch {
			case env == "":
				return addUser(c.Context(), a, &u, withToken, out)
			case out != "":
				return cli.Usagef("give --out or --env, not both: the environment file has the token")
			case !withToken:
				return cli.Usagef("--env: %s gets no token", u.Name)
			}
			return addUserWithEnv(c.Context(), a, &u, env)
		},
	}
	c.Flags().StringVar(&u.Role, "role", "", "read, allocate, operate or admin; each role includes those before it")
	c.Flags().StringVar(&u.Prefix, "prefix", "", "restrict the user to names with this prefix in --space")
	c.Flags().Uint32Var(&u.Rate, "rate", 0, "maximum calls, and numbers, per second on each node; 0 for unlimited")
	c.Flags().BoolVar(&noToken, "no-token", false, "create no token; the user logs in with a client certificate")
	out.declare(c)
	c.Flags().StringVar(&env, "env", "", "write an application's environment, with the token, to this new file, readable only by you; never overwrites")
	declareSpaces(c, &u)
	return c
}

// declareSpaces replaces the global --space, which keeps only its last value, with a repeatable flag.
func declareSpaces(c *cobra.Command, u *seqpb.User) {
	spaces := c.Flags().StringArray("space", nil, "restrict the user to this `space`; repeat it for several")
	c.PreRun = func(*cobra.Command, []string) { u.Space = strings.Join(*spaces, ",") }
}

func addUser(ctx context.Context, a *app.App, u *seqpb.User, withToken bool, out tokenFile) error {
	add := func(hash []byte) error {
		u.TokenHash = hash
		return changeUser(ctx, a, &seqpb.UserAddRequest{User: u})
	}
	if !withToken {
		if out != "" {
			return cli.Usagef("--out: %s gets no token", u.Name)
		}
		if err := add(nil); err != nil {
			return err
		}
		a.AsJSON(userOf(u, ""))
		return nil
	}
	token, err := out.issue(add)
	if err != nil {
		return err
	}
	u.HasToken = true
	switch {
	case out != "":
		a.AsJSON(userOf(u, ""))
		fmt.Fprintf(a.Err, "The token of %s is in %s.\n", u.Name, out)
	case !a.AsJSON(userOf(u, token)):
		fmt.Fprintln(&a.Out, token)
		fmt.Fprintf(a.Err, "This is the token of %s. It cannot be shown again.\n", u.Name)
	}
	return nil
}

func userRemoveCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a user and revoke access on its open connections",
		Long: `Remove a user and revoke access on its open connections. The last user cannot be removed,
unless it is "anonymous". To turn logins off, add that user with the role admin, and remove it last.`,
		Example: `  seqctl user remove im`,
		Args:    oneUser,
		RunE: func(c *cobra.Command, args []string) error {
			return removeUser(c.Context(), a, args[0])
		},
	}
}

func removeUser(ctx context.Context, a *app.App, name string) error {
	rep, err := app.Ask(ctx, a, changeOfUsers, (*rpc.AdminConn).UserRemove, &seqpb.UserRemoveRequest{Name: name})
	a.WarnOfUnconfirmed(rep)
	return err
}

var changeOfUsers = app.AdminCall{Interrupted: "it may or may not have been done: see seqctl user list", See: "seqctl user list"}

func userListCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List users and their roles",
		Example: `  seqctl user list
  seqctl user list --output json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			rep, err := app.Ask(c.Context(), a, app.Question, (*rpc.AdminConn).UserList, &seqpb.UserListRequest{})
			if err != nil {
				return err
			}
			t := app.NewTable("USER", "ROLE", "?SPACE", "?PREFIX", "?>RATE/S", "LOGIN")
			for _, u := range rep.Users {
				if a.AsJSON(userOf(u, "")) {
					continue
				}
				login, rate := "certificate", ""
				switch {
				case u.HasToken:
					login = "token"
				case u.Name == access.Anonymous:
					login = "none"
				}
				if u.Rate != 0 {
					rate = fmt.Sprint(u.Rate)
				}
				t.Row(u.Name, u.Role, u.Space, u.Prefix, rate, login)
			}
			a.PrintTable(t)
			if len(rep.Users) == 0 && !a.JSON() {
				fmt.Fprintln(a.Err, "There are no users: authentication is off.")
			}
			return nil
		},
	}
}

var oneUser = app.One("the name of one user: see seqctl user list")
