package numbers

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/counterfile"
)

// sampleRows is how many rows import and export show as examples.
const sampleRows = 3

func declareKeyFileFlags(fs *pflag.FlagSet, o *counterfile.Options) {
	fs.StringVar(&o.Encoding, "encoding", "", "encoding of the file, such as gbk, windows-1252 or binary (default UTF-8 or UTF-16)")
	fs.StringVar(&o.Delimiter, "delimiter", "", "comma, tab, semicolon or pipe (default detected)")
	fs.StringVar(&o.KeyColumn, "key-column", "", "column of the keys: a header name, or a position from 1; several, separated by commas, are joined")
	fs.StringVar(&o.KeySeparator, "key-separator", counterfile.DefaultKeySeparator, "text between the parts of a key from several columns; may be empty")
	fs.StringVar(&o.KeyFormat, "key-format", "", "how to read ambiguous keys: text (as written), integer (42.0 is 42) or escaped (mysql -B, COPY)")
	fs.BoolVar(&o.NoQuotes, "no-quotes", false, "treat double quotes as ordinary characters")
	fs.UintVar(&o.SkipLines, "skip-lines", 0, "ignore this many lines at the start of the file")
}

func openInput(c *cobra.Command, name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(c.InOrStdin()), nil
	}
	return os.Open(name)
}

func inputName(name string) string {
	if name == "-" {
		return "standard input"
	}
	return app.KeyText(name)
}

// dial connects to the cluster. --timeout bounds only the connection.
func dial(ctx context.Context, a *app.App) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	return a.Dial(ctx)
}

func warn(a *app.App, format string, args ...any) {
	fmt.Fprintf(a.Err, "warning: "+format+"\n", args...)
}

func rowName(row counterfile.Row) string {
	if row.IsField {
		return fmt.Sprintf("%.100q field %.100q", row.Key, row.Field)
	}
	return fmt.Sprintf("%.100q", cmp.Or(row.Fingerprint, row.Key))
}
