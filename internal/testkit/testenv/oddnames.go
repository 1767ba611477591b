package testenv

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// This file generates valid names that the tools for tables are likely to alter.

// OddNameParts are valid names themselves, and Random joins them.
var OddNameParts = []string{
	" ", "  ", "\t", "\v", "\f", "\u0085", "\u00a0", "\u2003", "\u2028", "\u3000", "\u200b", "\ufeff", "\ufffd",
	"\n", "\r", "\r\n", "\x00", "\x01", "\x1a", "\x1b", "\x7f",
	`"`, `""`, `"a"`, "'", "'quoted'", "`", `\`, `\\`, `\n`, `\t`, `\0`, `\N`, `\.`, `CORP\ann`, ",", ";", "|",
	"NULL", "null", "NaN", "0", "7", "007", "-5", "42.0", "1,200", "1.2E+15",
	"#HELP!", "#N/A", "=1+1", `="42"`, "'=1", "@a", "+", "Total", "conversation", "last_seq", "sep=;", "```",
	"\n--+--\n", "\n(1 row)\n", "\na;1\nb;2\nc;3\nd;4\n", "0123456789abcdef0123456789abcdef@chat",
	"a", "A", "é", "e\u0301", "群", "😀", "👨\u200d👩\u200d👧",
}

// OddName returns n different names.
func OddName(random *rand.Rand, n int) (names []string) {
	for len(names) < n {
		var name strings.Builder
		for range 1 + random.IntN(4) {
			name.WriteString(OddNameParts[random.IntN(len(OddNameParts))])
		}
		if name.Len() <= terms.NameBytesMax && !slices.Contains(names, name.String()) {
			names = append(names, name.String())
		}
	}
	return names
}
