// Package decimalflag makes integer flags read leading zeros as decimal. pflag reads 010000 as 4096.
package decimalflag

import (
	"regexp"

	"github.com/spf13/pflag"
)

var (
	integerType  = regexp.MustCompile(`^u?int\d*$`)
	leadingZeros = regexp.MustCompile(`^([-+]?)0[0_]*(\d)`)
)

// Apply makes every integer flag of fs parse leading zeros as decimal. It is idempotent.
func Apply(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		if _, done := f.Value.(decimal); !done && integerType.MatchString(f.Value.Type()) {
			f.Value = decimal{f.Value}
		}
	})
}

type decimal struct{ pflag.Value }

func (d decimal) Set(text string) error {
	return d.Value.Set(leadingZeros.ReplaceAllString(text, "$1$2"))
}
