package recovery

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
)

// Exclusions are the values of the --exclude flag: names of copies, places, members and Sets.
type Exclusions []string

// Has reports whether the operator has excluded the named copy, place or member. A URL without an endpoint
// stands for that folder or object on any server.
func (e Exclusions) Has(name string) bool {
	return slices.ContainsFunc(e, func(x string) bool { return excludes(x, name) })
}

func excludes(exclusion, name string) bool {
	if x, err := bucket.Parse(exclusion); err == nil && x.Endpoint == nil {
		u, err := bucket.Parse(name)
		return err == nil && u.Plain() == x.Plain()
	}
	return canonical(exclusion) == canonical(name)
}

// Flag returns the flag that excludes the named copy, quoted for a shell.
func Flag(name string) string { return "--exclude " + shell.Quote(name) }
