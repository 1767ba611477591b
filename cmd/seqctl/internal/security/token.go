package security

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// tokenFile is the value of --out. If it is empty, the token goes to standard output.
type tokenFile string

func (f *tokenFile) declare(c *cobra.Command) {
	c.Flags().StringVar((*string)(f), "out", "", "write the token to this new file, readable only by you; never overwrites")
}

// checkPaths refuses file flags with an empty value, as an unset shell variable gives. Ignoring one
// would print a token or skip a check.
func checkPaths(c *cobra.Command, flags ...string) error {
	for _, name := range flags {
		if f := c.Flags().Lookup(name); f.Changed && f.Value.String() == "" {
			return cli.Usagef("--%s is empty: name a file", name)
		}
	}
	return nil
}

// unsureError is an error after which the cluster may or may not have accepted a token.
type unsureError struct{ error }

func (e unsureError) Unwrap() error { return e.error }

// issue makes a token, passes its hash to register, and saves it in the file.
//
// The token is on disk before the cluster learns of it, so it cannot be lost. It gets the file's
// name only afterwards, so that the file never holds a token that is not valid.
func (f tokenFile) issue(register func(hash []byte) error) (token string, err error) {
	return f.issueAs("--out", func(token string) string { return token }, register)
}

// issueAs is like issue, for the file of another flag, whose text contains the token.
func (f tokenFile) issueAs(flag string, text func(token string) string, register func(hash []byte) error) (token string, err error) {
	token = access.NewToken()
	hash := access.HashToken(token)
	if f == "" {
		return token, register(hash[:])
	}
	path := string(f)
	if _, err := os.Lstat(path); err == nil {
		return "", fmt.Errorf("%s already exists, and may hold a token in use: nothing was changed: move it away, or choose another %s", path, flag)
	}
	pending := fmt.Sprintf("%s.unconfirmed-%x", path, hash[:4])
	if err := createPrivate(pending, text(token)); err != nil {
		return "", fmt.Errorf("%s %s cannot be written: %w: nothing was changed", flag, path, err)
	}
	err = register(hash[:])
	if errors.As(err, new(unsureError)) {
		return "", fmt.Errorf("%w; if it was done, the token is in %s", err, pending)
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(pending))
	}
	if err := createPrivate(path, text(token)); err != nil {
		return "", fmt.Errorf("the token is valid, and is in %s instead of %s: %w", pending, path, err)
	}
	return token, os.Remove(pending)
}

// createPrivate writes a line to a new file, durably. It fails if the file exists.
func createPrivate(path, line string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, files.Private)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, line)
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = files.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

// changeUser adds or updates a user. It returns an unsureError if the request may have been executed.
func changeUser(ctx context.Context, a *app.App, q *seqpb.UserAddRequest) error {
	unsure := false
	err := a.Admin(ctx, changeOfUsers, func(ctx context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
		reply, err := c.UserAdd(ctx, q)
		a.WarnOfUnconfirmed(reply)
		switch {
		case err != nil:
			unsure = unsure || status.CodeOf(err) == seqpb.Code_CODE_UNKNOWN_RESULT
		case reply.GetRefusal().GetCode() == seqpb.RefusalCode_REFUSAL_INVALID:
			unsure = false // The leader would accept the repetition of an executed request.
		default:
			unsure = true // A store can lose its leadership after it has proposed the change.
		}
		return reply.GetRefusal(), err
	})
	if err != nil && unsure {
		return unsureError{err}
	}
	return err
}
