package main

import (
	"cmp"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/buildinfo"
)

func rootCommand(a *app.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "seqctl",
		Short: "Allocate, read and administer sequence numbers",
		Long: `Allocate, read and administer sequence numbers.

Output is a table, or with --output json one object per line. A key that begins
with a dash goes after "--". Exit status: 0 done, 1 failed, 2 wrong usage.
If SEQ_CLUSTER_ID is set, only the cluster with that ID is used.`,
		Example: `  seqctl alloc 42
  seqctl alloc 42 -n 100 --output json
  seqctl --space chat alloc si_1001_1002
  SEQ_SERVER=10.0.0.1:7100,10.0.0.2:7100 seqctl status`,
		Version: buildinfo.Get().String(),
		PersistentPreRunE: func(c *cobra.Command, _ []string) error {
			a.TimeoutGiven = c.Flags().Changed("timeout")
			var err error
			if a.Token, err = cli.Token(a.TokenFile); err != nil {
				return err
			}
			c.SetContext(access.WithToken(c.Context(), a.Token))
			return a.Check()
		},
	}
	server := cmp.Or(cli.Getenv(app.ServerVariable), app.DefaultServer)
	fs := root.PersistentFlags()
	fs.StringVar(&a.Server, "server", server, "HOST:PORT[,HOST:PORT…] to try (also "+app.ServerVariable+")")
	fs.StringVar(&a.TokenFile, "token-file", "", "file with the token to log in with (or the token itself in "+cli.TokenVariable+")")
	a.TLS.Declare(fs)
	fs.StringVar(&a.Relay, "relay", "auto", "reach the other nodes through --server: auto (if they are unreachable), always or never")
	fs.StringVar(&a.Space, "space", client.DefaultSpace, "space of the keys")
	fs.StringVarP(&a.Format, "output", "o", "table", "table or json")
	fs.DurationVar(&a.Timeout, "timeout", app.DefaultTimeout, "time limit; drain, watch and membership changes have none unless this is set")
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json"}, cobra.ShellCompDirectiveNoFileComp))
	root.SetFlagErrorFunc(flagError)
	addCommands(root, a)
	return root
}

// flagError rewrites pflag's errors for users. pflag mistakes a key such as -1 for a flag, and its
// messages name Go functions.
func flagError(c *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if letters := unknown.GetSpecifiedShortnames(); letters != "" {
			return cli.Usagef(`unknown flag -%s: if a key is meant, a uid is never negative, and a name that begins with a dash goes after "--"`, letters)
		}
	}
	if value, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		f := value.GetFlag()
		name := "--" + f.Name
		if f.Shorthand != "" {
			name = "-" + f.Shorthand
		}
		want := value.Unwrap().Error()
		if f.Value.Type() == "duration" {
			want = "want a duration like 5s or 300ms"
		}
		return cli.Usagef("%s %q: %s", name, value.GetValue(), strings.TrimSpace(want))
	}
	return cli.Usagef("%w: see %s --help", err, c.CommandPath())
}
