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
		return u, RotationPending(name)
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

// RotationPending returns the error for a new token of a user who still has two.
func RotationPending(name string) error {
	return fmt.Errorf("a rotation is pending for %s, and both tokens are valid: if the new token is lost, run seqctl user rotate %[1]s --replace "+
		"--keep FILE_IN_USE --out NEW_FILE; run --finish --keep FILE_IN_USE only once the application uses the new token", name)
}

// The fields of a user update that end a rotation. Each stands alone, and the update's token hash
// is then the argument keep of FinishRotation or CancelRotation.
const (
	FieldFinishRotation = "finish_rotation"
	FieldCancelRotation = "cancel_rotation"
)

// FinishRotation returns a copy of the list without the user's former token. It fails unless keep
// is the new token.
func (u Users) FinishRotation(name string, keep TokenHash) (Users, error) {
	at, there := u.find(name)
	oldAt, rotating := u.find(name + OldTokenSuffix)
	switch {
	case !there:
		return u, fmt.Errorf("there is no user %q", name)
	case !rotating:
		return u, NoRotation(name)
	case keep == u.List[oldAt].Token:
		return u, fmt.Errorf("the token to keep is the former token of %s, so nothing was revoked: switch the application to the new one, "+
			"or use --replace if that is lost", name)
	case keep != u.List[at].Token:
		return u, notTokenOf(name)
	}
	return u.Remove(name + OldTokenSuffix)
}

// CancelRotation returns a copy of the list in which the user has only the former token again. If
// no rotation is pending, the user keeps the current one. Unless keep is zero, it must be the token
// that stays.
func (u Users) CancelRotation(name string, keep TokenHash) (Users, error) {
	at, there := u.find(name)
	if !there {
		return u, fmt.Errorf("there is no user %q", name)
	}
	next := u
	next.Version, next.List = u.Version+1, slices.Clone(u.List)
	if oldAt, rotating := u.find(name + OldTokenSuffix); rotating {
		next.List[at].Token = u.List[oldAt].Token
		next.List = slices.Delete(next.List, oldAt, oldAt+1) // oldAt is greater than at
	}
	switch keep {
	case TokenHash{}, next.List[at].Token:
		return next, next.Check()
	case u.List[at].Token:
		return u, fmt.Errorf("the token to keep is the new token of %s, so nothing was revoked: use --finish once the application uses it", name)
	}
	return u, notTokenOf(name)
}

// NoRotation returns the error for finishing a rotation that is not pending.
func NoRotation(name string) error {
	return fmt.Errorf("no rotation is pending for %s: it is already finished or was never started, so there is no former token to revoke", name)
}

func notTokenOf(name string) error {
	return fmt.Errorf("the token to keep is not a token of %s, so nothing was revoked", name)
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
