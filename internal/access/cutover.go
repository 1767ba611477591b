package access

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Cutover describes a Redis server whose counters are being migrated to this cluster. Until the
// migration ends, clients must use the Redis protocol for those counters, because only that
// protocol coordinates with the old server. The Cutover is stored with the user list, which every
// node loads before it serves requests.
type Cutover struct {
	// ID uniquely identifies this cutover.
	ID string
	// Addr, User, Password, DB and TLS are the connection settings for the Redis server.
	Addr, User, Password string
	DB                   uint32
	TLS                  bool
	// Pattern selects the keys to migrate. It must match the whole key; * matches any sequence of
	// characters, and ? matches one character.
	Pattern string
	// Names is the key space that stores the Redis keys that are not numeric user IDs.
	Names string
	// CA holds the PEM certificates used to verify the Redis server. If it is empty, the system's
	// certificates are used.
	CA string `since:"4"`
}

// caMax limits the size of Cutover.CA, because it is sent to every node whenever the user list
// changes.
const caMax = 64 << 10

const cutoverPrefix = "seqsvr:cutover"

// CutoverKey returns the name of a bookkeeping key that a cutover stores in the Redis server.
func CutoverKey(what string) string { return cutoverPrefix + what }

// Has reports whether the cutover covers the given key of a space.
func (c *Cutover) Has(space, key string) bool {
	// A decimal number above the largest uid is treated as a name.
	n, _ := strconv.ParseUint(key, 10, 64)
	return (cmp.Or(space, terms.DefaultSpace) == c.SpaceOf(key) || space == c.Names && n > terms.DefaultMaxUID) && c.Matches(key)
}

// SpaceOf returns the key space that holds a key of Redis database 0: the uid space for a decimal
// number, and c.Names for any other key.
func (c *Cutover) SpaceOf(key string) string {
	if uid, err := strconv.ParseUint(key, 10, 64); err == nil && strconv.FormatUint(uid, 10) == key {
		return terms.DefaultSpace
	}
	return c.Names
}

// Matches reports whether a key in the Redis server matches the pattern and is not a bookkeeping
// key.
func (c *Cutover) Matches(key string) bool {
	return globMatch(c.Pattern, key) && !strings.HasPrefix(key, cutoverPrefix)
}

// globMatch matches a Redis glob pattern, without support for character classes.
func globMatch(pattern, text string) bool {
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

// Check returns an error if the cutover's settings are invalid.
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
		return errors.New("a cutover needs a space for keys that are not uids")
	}
	return nil
}

// Begin returns a copy of the user list that records c as the running Redis cutover. It also sets
// Users.Key to key, unless Users.Key is already set.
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

// Reconnect returns a copy of the list with a new address or credentials for the running cutover.
func (u Users) Reconnect(c Cutover) (Users, error) {
	if on := u.Cutover; on == nil || on.ID != c.ID || on.Pattern != c.Pattern || on.Names != c.Names || on.DB != c.DB {
		return u, errors.New("no cutover with this ID, pattern and database is running")
	}
	u.Cutover = nil
	return u.Begin(c, "")
}

// End returns a copy of the list without the cutover that has the given ID.
func (u Users) End(id string) (Users, error) {
	if u.Cutover == nil || u.Cutover.ID != id {
		return u, errors.New("there is no such cutover")
	}
	u.Version++
	u.Cutover = nil
	return u, nil
}

// Cutover returns the running cutover, or nil if there is none.
func (g *Guard) Cutover() *Cutover {
	if g == nil {
		return nil
	}
	return g.index.Load().users.Cutover
}

// ProvenNode reports whether the call is in-process, or the caller has presented a node's
// certificate or token. Unlike IsNode, it requires this proof even in a cluster without users.
func (l *Login) ProvenNode() bool {
	return l == nil || l.caller.Node != "" || l.token != (TokenHash{}) && l.token == l.guard.index.Load().key
}
