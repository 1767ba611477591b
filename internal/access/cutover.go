package access

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Cutover is a Redis server whose counters are coming to this cluster: until its end only
// the Redis ports may give numbers of those keys, since they ask there where a key counts.
// It travels with the users, so that a node knows of it before it serves anybody.
type Cutover struct {
	// ID is that of this cut-over alone.
	ID string
	// Addr, User, Password and DB are how the server is reached; TLS: by that.
	Addr, User, Password string
	DB                   uint32
	TLS                  bool
	// Pattern says which keys: all of the text, with * for any characters and ? for one.
	Pattern string
	// Names is the space that has the keys which are no uids.
	Names string
	// CA has the certificates, in PEM, that the server's is verified against; empty for the system's.
	CA string `since:"4"`
}

// caMax limits Cutover.CA, which every node receives with each change of the users.
const caMax = 64 << 10

// cutoverPrefix is of what a cut-over keeps in the other server for itself.
const cutoverPrefix = "seqsvr:cutover"

// CutoverKey is a key of a cut-over's own in the other server.
func CutoverKey(what string) string { return cutoverPrefix + what }

// Has tells whether a key of a space is of the cut-over.
func (c *Cutover) Has(space, key string) bool {
	// A decimal above the limit of uids is a name.
	n, _ := strconv.ParseUint(key, 10, 64)
	return (cmp.Or(space, terms.DefaultSpace) == c.SpaceOf(key) || space == c.Names && n > terms.DefaultMaxUID) && c.Matches(key)
}

// SpaceOf is where database 0 of a Redis port has a key: a decimal number is a uid.
func (c *Cutover) SpaceOf(key string) string {
	if uid, err := strconv.ParseUint(key, 10, 64); err == nil && strconv.FormatUint(uid, 10) == key {
		return terms.DefaultSpace
	}
	return c.Names
}

// Matches tells whether the pattern is of a key, in the other server.
func (c *Cutover) Matches(key string) bool {
	return globs(c.Pattern, key) && !strings.HasPrefix(key, cutoverPrefix)
}

// globs matches as Redis does, but for sets of characters.
func globs(pattern, text string) bool {
	star, mark := -1, 0
	p, t := 0, 0
	for t < len(text) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, mark = p, t
			p++
		case p < len(pattern) && (pattern[p] == '?' || pattern[p] == text[t]):
			p++
			t++
		case star >= 0:
			mark++
			p, t = star+1, mark
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "*") == ""
}

// Check finds out what is not usable.
func (c *Cutover) Check() error {
	switch {
	case c.ID == "" || len(c.ID) > nameMax:
		return errors.New("a cutover without an id")
	case c.Addr == "" || len(c.Addr)+len(c.User)+len(c.Password) > 4<<10:
		return errors.New("the address of the Redis server is missing, or too long")
	case len(c.CA) > caMax:
		return fmt.Errorf("the CA certificates have %d bytes, and at most %d are allowed: pass only the CA of this server", len(c.CA), caMax)
	case c.Pattern == "" || len(c.Pattern) > prefixMax || strings.ContainsAny(c.Pattern, `[]\`):
		return fmt.Errorf("pattern %q: want up to %d characters, with * for any and ? for one", c.Pattern, prefixMax)
	case c.Names == "" || len(c.Names) > nameMax:
		return errors.New("a cutover needs the space of its names")
	}
	return nil
}

// Begin is the list with a cut-over. key is taken if the nodes have none yet.
func (u Users) Begin(c Cutover, key string) (Users, error) {
	if err := c.Check(); err != nil {
		return u, err
	}
	if u.Cutover != nil && *u.Cutover == c {
		return u, nil
	}
	if u.Cutover != nil {
		return u, fmt.Errorf("there is a cutover from %s already: see seqctl cutover", u.Cutover.Addr)
	}
	u.Version++
	u.Key, u.Cutover = cmp.Or(u.Key, key), &c
	return u, nil
}

// Reconnect is the list with another address or login for its running cutover.
func (u Users) Reconnect(c Cutover) (Users, error) {
	if on := u.Cutover; on == nil || on.ID != c.ID || on.Pattern != c.Pattern || on.Names != c.Names || on.DB != c.DB {
		return u, errors.New("no cutover with this ID, pattern and database is running")
	}
	u.Cutover = nil
	return u.Begin(c, "")
}

// End is the list without a cut-over.
func (u Users) End(id string) (Users, error) {
	if u.Cutover == nil || u.Cutover.ID != id {
		return u, errors.New("there is no such cutover")
	}
	u.Version++
	u.Cutover = nil
	return u, nil
}

// Cutover is the one that is on; nil for none.
func (g *Guard) Cutover() *Cutover {
	if g == nil {
		return nil
	}
	return g.known.Load().users.Cutover
}

// ProvenNode reports whether the caller is in this process or has shown a node's credentials.
// Unlike IsNode, it is false for other callers even in a cluster without users.
func (l *Login) ProvenNode() bool {
	return l == nil || l.caller.Node != "" || l.token != (TokenHash{}) && l.token == l.guard.known.Load().key
}
