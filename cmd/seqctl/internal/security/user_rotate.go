package security

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// tokenRotation is one run of seqctl user rotate.
type tokenRotation struct {
	*app.App
	user            string
	out             tokenFile
	finish, replace bool
	// keep is the hash of the token that must stay valid, or nil without --keep.
	keep []byte
}

func userRotateCommand(a *app.App) *cobra.Command {
	r := &tokenRotation{App: a}
	var keepFile string
	c := &cobra.Command{
		Use:   "rotate NAME [--out FILE] [--replace | --finish] [--keep FILE]",
		Short: "Give a user a new token, while the former one stays valid",
		Long: `Give a user a new token, and print or save it. The former token stays valid, and is listed
as the user NAME` + access.OldTokenSuffix + `, until --finish revokes it. If the new token is lost before
then, --replace revokes it and issues another.

Pass the application's token file as --keep: the command then refuses to revoke that token.`,
		Example: `  seqctl user rotate im --out im.token.new
  seqctl user rotate im --replace --keep im.token --out im.token.new   # if that file is lost
  seqctl user rotate im --finish --keep im.token   # once the application uses the new token`,
		Args: oneUser,
		RunE: func(c *cobra.Command, args []string) error {
			r.user = args[0]
			if err := checkPaths(c, "out", "keep"); err != nil {
				return err
			}
			if r.finish && (r.replace || r.out != "") {
				return cli.Usagef("--finish issues no token, and cannot be combined with --replace or --out")
			}
			if err := r.readKeep(keepFile); err != nil {
				return err
			}
			if r.finish {
				return r.revokeFormer(c.Context())
			}
			return r.begin(c.Context())
		},
	}
	r.out.declare(c)
	c.Flags().BoolVar(&r.finish, "finish", false, "revoke the former token")
	c.Flags().BoolVar(&r.replace, "replace", false, "revoke the new token of a pending rotation, and issue another")
	c.Flags().StringVar(&keepFile, "keep", "", "with --finish or --replace: fail unless the token in this file stays valid")
	return c
}

func (r *tokenRotation) readKeep(file string) error {
	if file == "" {
		return nil
	}
	if !r.finish && !r.replace {
		return cli.Usagef("--keep needs --finish or --replace: nothing else revokes a token")
	}
	token, err := cli.ReadToken("--keep", file)
	hash := access.HashToken(token)
	r.keep = hash[:]
	return err
}

func (r *tokenRotation) begin(ctx context.Context) error {
	token, err := r.out.issue(func(hash []byte) error {
		// The former token is valid before, between and after the two changes.
		if r.replace {
			if err := r.end(ctx, access.FieldCancelRotation); err != nil {
				return err
			}
		}
		return updateUser(ctx, r.App, &seqpb.User{Name: r.user, TokenHash: hash}, "token_hash")
	})
	if err != nil {
		return err
	}
	next := fmt.Sprintf("Once the application uses it, revoke the former one: seqctl user rotate %s --finish --keep APPLICATIONS_TOKEN_FILE", r.user)
	switch {
	case r.out != "":
		r.AsJSON(map[string]string{"name": r.user, "file": string(r.out)})
		fmt.Fprintf(r.Err, "The new token of %s is in %s. %s\n", r.user, r.out, next)
	case !r.AsJSON(map[string]string{"name": r.user, "token": token}):
		fmt.Fprintln(&r.Out, token)
		fmt.Fprintf(r.Err, "This is the new token of %s. It cannot be shown again. %s\n", r.user, next)
	}
	return nil
}

// end asks the leader to finish or cancel the rotation, provided that r.keep stays valid.
func (r *tokenRotation) end(ctx context.Context, field string) error {
	return updateUser(ctx, r.App, &seqpb.User{Name: r.user, TokenHash: r.keep}, field)
}

// revokeFormer fails if there is no former token, so that a mistyped user name does not look like a
// successful revocation.
func (r *tokenRotation) revokeFormer(ctx context.Context) (err error) {
	if r.keep != nil {
		err = r.end(ctx, access.FieldFinishRotation)
	} else {
		err = r.removeFormerUser(ctx)
	}
	if err == nil && !r.AsJSON(map[string]any{"name": r.user, "revoked": true}) {
		fmt.Fprintf(&r.Out, "the former token of %s is revoked\n", r.user)
	}
	return err
}

func (r *tokenRotation) removeFormerUser(ctx context.Context) error {
	former := r.user + access.OldTokenSuffix
	err := removeUser(ctx, r.App, former)
	if leaderconn.RefusalOf(err).GetCode() != seqpb.RefusalCode_REFUSAL_INVALID {
		return err
	}
	list, listErr := app.Ask(ctx, r.App, app.Question, (*rpc.AdminConn).UserList, &seqpb.UserListRequest{})
	exists := func(name string) bool {
		return slices.ContainsFunc(list.GetUsers(), func(u *seqpb.User) bool { return u.Name == name })
	}
	switch {
	case listErr != nil || exists(former):
		return err
	case !exists(r.user):
		return fmt.Errorf("there is no user %q: see seqctl user list", r.user)
	}
	return access.NoRotation(r.user)
}
