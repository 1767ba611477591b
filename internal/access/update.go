package access

import (
	"fmt"
	"slices"
	"strings"
)

// OldTokenSuffix forms the name of a temporary user that holds another user's old token during a
// rotation. It has the same rights as the original user, and is removed with it.
const OldTokenSuffix = ".old-token"

// Update returns a copy of the list in which the callback has modified the named user. If the user
// gets a new token, the old token stays valid as a separate user, whose name ends in
// OldTokenSuffix.
func (u Users) Update(name string, change func(*User)) (Users, error) {
	at, there := u.find(name)
	if !there {
		return u, fmt.Errorf("there is no user %q", name)
	}
	if owner, old := strings.CutSuffix(name, OldTokenSuffix); old {
		return u, fmt.Errorf("%q is the former token of %s: change that user instead", name, owner)
	}
	was, now := u.List[at], u.List[at]
	change(&now)
	next := u
	next.Version, next.List = u.Version+1, slices.Clone(u.List)
	next.List[at] = now

	old := now
	old.Name, old.Token = name+OldTokenSuffix, was.Token
	oldAt, rotating := next.find(old.Name)
	switch {
	case now.Token != was.Token && slices.ContainsFunc(u.List, func(o User) bool { return o.Token == now.Token }):
		return u, fmt.Errorf("another user has the token of %q: make a new one", name)
	case now.Token != was.Token && rotating:
		return u, fmt.Errorf("the former token of %q is still valid: run seqctl user rotate %[1]s --finish first", name)
	case rotating:
		old.Token = next.List[oldAt].Token
		next.List[oldAt] = old
	case now.Token != was.Token && was.Token != (TokenHash{}):
		next.List = slices.Insert(next.List, oldAt, old)
	}
	if !next.hasAdmin() {
		return u, fmt.Errorf("user %q is the last administrator: add another one first", name)
	}
	if err := next.Check(); err != nil {
		return u, err
	}
	return next, nil
}

// RemoveWithOldToken is like Remove, but also revokes an old token that a rotation has left valid.
func (u Users) RemoveWithOldToken(name string) (_ Users, err error) {
	if _, rotating := u.find(name + OldTokenSuffix); rotating {
		if u, err = u.Remove(name + OldTokenSuffix); err != nil {
			return u, err
		}
	}
	return u.Remove(name)
}
