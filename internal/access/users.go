package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Anonymous is the name of the user that stands for all callers who have not logged in. If no such
// user exists, callers must log in before they can do anything.
const Anonymous = "anonymous"

const (
	// UsersMax limits the number of users, because every node holds the whole list.
	UsersMax = 1000
	// nameMax limits the names of users and spaces, and prefixMax limits key prefixes. Both are in
	// bytes.
	nameMax, prefixMax = 64, 128
	// redisDatabasesMax limits Users.RedisDatabases, in bytes.
	redisDatabasesMax = 64 << 10
)

// User is an account with a role and optional restrictions.
type User struct {
	Name string
	Role Role
	// Space and Prefix restrict the user to the keys of some spaces, and to names that begin with the
	// prefix. An empty value means no restriction. Commas separate the spaces.
	Space, Prefix string
	// Rate limits the user's calls and allocated numbers per second on each node. Zero means
	// unlimited.
	Rate uint32
	// Token is zero for a user who authenticates with a certificate, and for Anonymous.
	Token TokenHash
}

func (u *User) restricted() bool { return u.Space != "" }

// mayUse reports whether a space is one of those to which the user is restricted.
func (u *User) mayUse(space string) bool {
	for allowed := range strings.SplitSeq(u.Space, ",") {
		if allowed == space {
			return true
		}
	}
	return false
}

// Users is the cluster's user list. While it is empty, every caller may do everything. The list is
// never changed in place, so a copy of the struct is a snapshot.
//
// The struct also holds the other facts on which all nodes must agree before they serve a caller. Every
// node receives it at the start of its session, and reports the version that it enforces.
type Users struct {
	// Version increases with each change. Zero means that the list has never been changed.
	Version uint64
	// Key is the shared token with which nodes authenticate each other when they have no
	// certificates.
	Key string
	// List is sorted by name. Unless it is empty, it contains an administrator.
	List []User
	// Cutover is the running cutover, or nil if there is none. It is never changed in place.
	Cutover *Cutover
	// RedisDatabases maps Redis databases to spaces, in the text form of package rediskey. It is nil until
	// the cluster has taken the mapping from its nodes' settings. It is never changed in place.
	RedisDatabases *string `since:"11"`
	// Logouts has, for each user who has logged out lately, the time (Unix ns) up to which the user's
	// tickets have ended. It is never changed in place.
	Logouts map[string]int64 `since:"11"`
	// Minor counts those increases of Version that do not call for a new backup.
	Minor uint64 `since:"11"`
}

// WithRedisDatabases returns a copy of the list that has the given mapping.
func (u Users) WithRedisDatabases(text string) (Users, error) {
	if len(text) > redisDatabasesMax {
		return u, fmt.Errorf("the Redis databases would take %d bytes, and at most %d are allowed", len(text), redisDatabasesMax)
	}
	if text == "" {
		u.Minor++ // A cluster from an older backup arrives at the empty mapping by itself.
	}
	u.Version++
	u.RedisDatabases = &text
	return u, nil
}

// RedisDatabases returns Users.RedisDatabases of the list that the node enforces. The pointer is
// another one whenever the mapping has changed.
func (g *Guard) RedisDatabases() *string {
	if g == nil {
		return nil
	}
	return g.index.Load().users.RedisDatabases
}

// Add returns a copy of the list with the user added. It also sets Users.Key to key, unless
// Users.Key is already set.
func (u Users) Add(user User, key string) (Users, error) {
	if err := user.check(); err != nil {
		return u, err
	}
	at, there := u.find(user.Name)
	switch {
	case there && u.List[at] == user:
		return u, nil
	case there:
		return u, fmt.Errorf("there is a user %q already: change it with seqctl user update, or add one of another name", user.Name)
	case len(u.List) >= UsersMax:
		return u, fmt.Errorf("there are %d users, the most there may be: remove one first", UsersMax)
	case user.Token != (TokenHash{}) && slices.ContainsFunc(u.List, func(o User) bool { return o.Token == user.Token }):
		return u, fmt.Errorf("another user has the token of %q: make a new one", user.Name)
	}
	next := u
	next.Version, next.Key, next.List = u.Version+1, cmp.Or(u.Key, key), slices.Insert(slices.Clone(u.List), at, user)
	if next.Key == "" {
		return u, errors.New("adding the first user requires a node key")
	}
	if !next.hasAdmin() {
		return u, fmt.Errorf("the first user must be an administrator, because it turns authentication on: add one " +
			"with the role admin, or first a user anonymous with the role admin, and remove that one once all " +
			"clients log in")
	}
	return next, nil
}

// Remove returns a copy of the list without the named user.
func (u Users) Remove(name string) (Users, error) {
	at, there := u.find(name)
	if !there {
		return u, fmt.Errorf("there is no user %q", name)
	}
	next := u
	next.Version, next.List = u.Version+1, slices.Delete(slices.Clone(u.List), at, at+1)
	if len(next.List) > 0 && !next.hasAdmin() {
		return u, fmt.Errorf("user %q is the last administrator: add another one first, or remove the other users first", name)
	}
	return next, nil
}

func (u *Users) find(name string) (int, bool) {
	return slices.BinarySearchFunc(u.List, name, func(o User, name string) int { return strings.Compare(o.Name, name) })
}

func (u *Users) hasAdmin() bool {
	return slices.ContainsFunc(u.List, func(o User) bool { return o.Role == Admin && !o.restricted() })
}

// Check returns an error if the list violates an invariant that Add and Remove maintain.
func (u *Users) Check() error {
	if u.Version == 0 && (u.Key != "" || len(u.List) > 0 || u.Cutover != nil) || len(u.List) > UsersMax || len(u.Key) > nameMax {
		return fmt.Errorf("%d users at version %d", len(u.List), u.Version)
	}
	for i := range u.List {
		if err := u.List[i].check(); err != nil {
			return err
		}
		if i > 0 && u.List[i-1].Name >= u.List[i].Name {
			return fmt.Errorf("user %q is not in order", u.List[i].Name)
		}
	}
	if len(u.List) > 0 && (u.Key == "" || !u.hasAdmin()) {
		return fmt.Errorf("%d users without an administrator, or a key for the nodes", len(u.List))
	}
	if u.Cutover != nil {
		if u.Key == "" {
			return errors.New("a cutover without a key for the nodes")
		}
		return u.Cutover.Check()
	}
	return nil
}

func (u *User) check() error {
	switch {
	case !validName(u.Name):
		return fmt.Errorf("user %q: want a name of 1 to %d letters, digits, dots, dashes, underscores or @", u.Name, nameMax)
	case u.Role < Read || u.Role > Admin:
		return fmt.Errorf("user %q: %v is not a user role", u.Name, u.Role)
	case len(u.Space) > nameMax || len(u.Prefix) > prefixMax:
		return fmt.Errorf("user %q: the list of spaces or the prefix is too long: want at most %d and %d bytes", u.Name, nameMax, prefixMax)
	case u.Prefix != "" && u.Space == "":
		return fmt.Errorf("user %q: a prefix requires a space", u.Name)
	case u.Name == Anonymous && u.Token != (TokenHash{}):
		return fmt.Errorf("user %s stands for callers that have not logged in, and has no token", Anonymous)
	}
	return nil
}

func validName(name string) bool {
	return name != "" && len(name) <= nameMax && !strings.ContainsFunc(name, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune(".-_@", c)
	})
}
