package copies

import (
	"regexp"
	"slices"
	"strings"
)

// Exclusions are the values of the --exclude flag: names of copies, places, members and Sets.
type Exclusions []string

// Has reports whether the operator has excluded the named copy, place or member.
func (e Exclusions) Has(name string) bool {
	return slices.ContainsFunc(e, func(x string) bool { return canonical(x) == canonical(name) })
}

// Flag returns the flag that excludes the named copy, quoted for a shell.
func Flag(name string) string { return "--exclude " + Quote(name) }

var plainWord = regexp.MustCompile(`^[\w./:@%+=,-]+$`)

// Quote quotes a name for a shell.
func Quote(name string) string {
	if plainWord.MatchString(name) {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
