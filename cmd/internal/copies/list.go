package copies

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/bucket"
	"github.com/seqsvr/seqsvr/internal/retention"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

// Exclusions are the values of the --exclude flag: names of copies, of places and of members.
type Exclusions []string

// Has reports whether the operator has excluded the named copy, place or member.
func (e Exclusions) Has(name string) bool {
	return slices.ContainsFunc(e, func(x string) bool { return canonical(x) == canonical(name) })
}

var plainWord = regexp.MustCompile(`^[\w./:@%+=,-]+$`)

// Flag returns the flag that excludes the named copy, quoted for a shell.
func Flag(name string) string {
	if !plainWord.MatchString(name) {
		name = "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
	}
	return "--exclude " + name
}

// List gathers the copies of one Set's data.
type List struct {
	Cluster, Set string
	Exclude      Exclusions
	// Notes receives a line for each copy that is left out.
	Notes  io.Writer
	Copies []*Copy

	seen       map[string]bool
	unreadable []unreadable
}

type unreadable struct {
	name string
	// heading is zero unless the copy has an intact header.
	heading backup.Heading
	err     error
}

// Add adds a copy that the operator has named. It fails if the copy belongs to another Set.
func (l *List) Add(c *Copy) error {
	if !l.accepts(c) {
		g := &c.Meta.Genesis
		return fmt.Errorf("%s is from Set %s of cluster %s, but this node is configured for Set %s of %s", c.Name, g.Set, g.Cluster, l.Set, l.Cluster)
	}
	if l.firstSight(c.Name) {
		l.Copies = append(l.Copies, c)
	}
	return nil
}

// AddUnreadable records a copy that exists, but cannot be used.
func (l *List) AddUnreadable(name string, err error) {
	l.unreadable = append(l.unreadable, unreadable{name: name, err: err})
}

// Excludes is like Exclusions.Has, and tells the operator.
func (l *List) Excludes(name string) bool {
	excluded := l.Exclude.Has(name)
	if excluded {
		fmt.Fprintf(l.Notes, "leaving out %s: numbers that only it has can repeat\n", name)
	}
	return excluded
}

// Search adds the Set's backups from a place that is meant for backups, whatever their names are.
func (l *List) Search(ctx context.Context, place Place) {
	l.search(ctx, place, func(string) bool { return true })
}

// SearchBeside adds the Set's backups that lie next to a copy. That directory may hold anything, so
// only files that are named like backups are opened.
func (l *List) SearchBeside(ctx context.Context, c *Copy) { l.search(ctx, c.place, namedLikeBackup) }

func namedLikeBackup(name string) bool {
	if u, err := bucket.Parse(name); err == nil {
		name = u.Key
	}
	return strings.Contains(path.Base(name), retention.Suffix)
}

func (l *List) search(ctx context.Context, place Place, wanted func(name string) bool) {
	if !l.firstSight(place.String()) || l.Excludes(place.String()) {
		return
	}
	names, err := place.List(ctx)
	if err != nil {
		l.AddUnreadable(place.String(), err)
	}
	for _, name := range names {
		if !wanted(name) || !l.firstSight(name) || l.Excludes(name) {
			continue
		}
		c, err := Read(ctx, place, name)
		switch {
		case err == nil && l.accepts(c):
			l.Copies = append(l.Copies, c)
		case err == nil, c.Set != "" && c.Set != l.Set: // a backup of another Set
		case c.Set != "" || namedLikeBackup(name):
			l.unreadable = append(l.unreadable, unreadable{name: name, heading: c.Heading, err: err})
		}
	}
}

func (l *List) accepts(c *Copy) bool {
	return c.Meta.Genesis.Cluster == l.Cluster && c.Meta.Genesis.Set == l.Set
}

func (l *List) firstSight(name string) bool {
	if l.seen == nil {
		l.seen = map[string]bool{}
	}
	name = canonical(name)
	seen := l.seen[name]
	l.seen[name] = true
	return !seen
}

// Refusal returns an error if a copy that may be newer than the readable ones cannot be read. A copy
// is known to be older only if its header is intact, and a readable copy continues it.
func (l *List) Refusal() error {
	var problems, flags []string
	for _, u := range l.unreadable {
		if i := slices.IndexFunc(l.Copies, func(c *Copy) bool { return c.continues(&u.heading) }); i >= 0 {
			fmt.Fprintf(l.Notes, "%s cannot be read, but %s continues it: %v\n", u.name, l.Copies[i].Name, u.err)
			continue
		}
		problems = append(problems, fmt.Sprintf("%s may have newer data, but cannot be read (%v)", u.name, u.err))
		flags = append(flags, Flag(u.name))
	}
	if problems == nil {
		return nil
	}
	return errors.New(strings.Join(problems, "; ") + ": nothing was changed: make it readable, or repeat the command with " +
		strings.Join(flags, " ") + ", and with another node's newest backup or a --margin that covers what is lost")
}
