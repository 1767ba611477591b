package numbers

import (
	"cmp"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
)

// sampleRows is how many rows import and export show as examples.
const sampleRows = 3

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

func warn(a *app.App, format string, args ...any) {
	fmt.Fprintf(a.Err, "warning: "+format+"\n", args...)
}

func rowName(row counters.Row) string {
	if row.IsField {
		return fmt.Sprintf("%.100q field %.100q", row.Key, row.Field)
	}
	return fmt.Sprintf("%.100q", cmp.Or(row.Fingerprint, row.Key))
}
