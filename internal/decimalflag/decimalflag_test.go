package decimalflag

import (
	"testing"

	"github.com/spf13/pflag"
)

func TestLeadingZerosAreDecimal(t *testing.T) {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	n, name := fs.Int64("n", 1, ""), fs.String("name", "", "")
	Apply(fs)
	for text, want := range map[string]int64{"010000": 10000, "089": 89, "-010": -10, "0": 0, "000": 0, "0_10": 10, "100": 100, "0x10": 16} {
		if err := fs.Parse([]string{"--n", text, "--name", text}); err != nil || *n != want || *name != text {
			t.Errorf("%s: got %d and %q, %v; want %d", text, *n, *name, err, want)
		}
	}
}
