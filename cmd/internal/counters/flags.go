package counters

import "github.com/spf13/pflag"

// DeclareKeyFlags declares the flags for a file's layout and its keys.
func (o *Options) DeclareKeyFlags(fs *pflag.FlagSet) {
	fs.StringVar(&o.Encoding, "encoding", "", "encoding of the file, such as gbk, windows-1252 or binary (default UTF-8, or UTF-16 with a byte-order mark)")
	fs.StringVar(&o.Delimiter, "delimiter", "", "comma, tab, semicolon or pipe (default detected)")
	fs.StringVar(&o.KeyColumn, "key-column", "", "column of the keys: a header name, or a position from 1; several, separated by commas, are joined")
	fs.StringVar(&o.KeySeparator, "key-separator", DefaultKeySeparator, "text between the parts of a key from several columns; may be empty")
	fs.StringVar(&o.KeyFormat, "key-format", "", "how to read ambiguous keys: text (as written), integer (42.0 is 42) or escaped (mysql -B, COPY)")
	fs.StringVar(&o.Blanks, "blanks", "", "keep or trim the blanks around an unquoted name")
	fs.BoolVar(&o.NoQuotes, "no-quotes", false, "treat double quotes as ordinary characters")
	fs.UintVar(&o.SkipLines, "skip-lines", 0, "ignore this many lines at the start of the file")
}

// DeclareNumberFlags declares the flags for a file's numbers.
func (o *Options) DeclareNumberFlags(fs *pflag.FlagSet) {
	fs.StringVar(&o.ValueColumn, "value-column", "", "column of the last issued numbers: a header name, or a position from 1")
	fs.StringVar(&o.NextColumn, "next-column", "", "like --value-column, for a column of the numbers to issue next")
	fs.StringVar(&o.DecimalMark, "decimal-mark", "", `"." or ","; the other one separates thousands`)
	fs.BoolVar(&o.RoundUp, "round-up", false, "import a rounded number as its upper bound: 1.2E+15 as 1.3E+15")
}
