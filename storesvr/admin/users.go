package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// UserAdd adds a user. If the request's Update field is set, it changes an existing user instead.
func (svc *Service) UserAdd(ctx context.Context, q *seqpb.UserAddRequest) (rep *seqpb.UserChangeReply, err error) {
	if q.Update != nil {
		return svc.userUpdate(ctx, q.Update)
	}
	rep = &seqpb.UserChangeReply{}
	defer svc.audit(ctx, "add user", q.User.GetName()+" as "+q.User.GetRole(), &rep.Refusal, &err)
	user, err := userOf(q.User)
	if err != nil {
		return rep, status.Invalidf("%v", err)
	}
	return rep, svc.changeUsers(ctx, rep, state.PutUser{User: user, Key: access.NewToken()}, func(u access.Users) (access.Users, error) { return u.Add(user, "any") })
}

// UserRemove removes a user, which also ends the user's open streams.
func (svc *Service) UserRemove(ctx context.Context, q *seqpb.UserRemoveRequest) (rep *seqpb.UserChangeReply, err error) {
	rep = &seqpb.UserChangeReply{}
	defer svc.audit(ctx, "remove user", q.Name, &rep.Refusal, &err)
	return rep, svc.decideUsers(ctx, rep, func(m *state.Meta) (state.Command, error) {
		next, err := m.Users.RemoveWithOldToken(q.Name)
		if err == nil && len(next.List) == 0 && q.Name != access.Anonymous {
			return nil, fmt.Errorf("user %q is the last user, and without users everybody is served: add another administrator first; "+
				"to turn logins off, add the user %s with the role admin, and remove it last", q.Name, access.Anonymous)
		}
		if len(next.List) < len(m.Users.List)-1 {
			return m.ChangeUsers(next), err
		}
		return state.DropUser{Name: q.Name}, err
	})
}

// userUpdate changes a user in one Raft command. Removing and re-adding the user would briefly lock
// them out.
func (svc *Service) userUpdate(ctx context.Context, q *seqpb.UserUpdate) (rep *seqpb.UserChangeReply, err error) {
	rep = &seqpb.UserChangeReply{}
	defer svc.audit(ctx, "update user", q.User.GetName()+": "+strings.Join(q.Fields, ", "), &rep.Refusal, &err)
	return rep, svc.decideUsers(ctx, rep, func(m *state.Meta) (state.Command, error) {
		if end := rotationEnd(q.Fields); end != nil {
			var keep access.TokenHash
			copy(keep[:], q.User.GetTokenHash())
			next, err := end(m.Users, q.User.GetName(), keep)
			return m.ChangeUsers(next), err
		}
		var invalid error
		next, err := m.Users.Update(q.User.GetName(), func(u *access.User) {
			invalid = cmp.Or(setFields(u, q), m.CheckKeysOf(u))
		})
		return m.ChangeUsers(next), cmp.Or(invalid, err)
	})
}

// Logout ends a login ticket on all nodes.
func (svc *Service) Logout(ctx context.Context, q *seqpb.LogoutRequest) (rep *seqpb.UserChangeReply, err error) {
	rep = &seqpb.UserChangeReply{}
	defer svc.refused(&rep.Refusal, &err)
	return rep, svc.decideUsers(ctx, rep, func(m *state.Meta) (state.Command, error) {
		next := m.Users.LogOut(q.Ticket, time.Now())
		if next.Version == m.Users.Version {
			return nil, nil
		}
		return m.ChangeUsers(next), nil
	})
}

// rotationEnd returns the function with which an update ends a token rotation, or nil for any other
// update.
func rotationEnd(fields []string) func(access.Users, string, access.TokenHash) (access.Users, error) {
	switch strings.Join(fields, ",") {
	case access.FieldFinishRotation:
		return access.Users.FinishRotation
	case access.FieldCancelRotation:
		return access.Users.CancelRotation
	}
	return nil
}

func setFields(u *access.User, q *seqpb.UserUpdate) (err error) {
	for _, field := range q.Fields {
		switch field {
		case "role":
			u.Role, err = access.ParseRole(q.User.Role)
		case "space":
			u.Space = q.User.Space
		case "prefix":
			u.Prefix = q.User.Prefix
		case "rate":
			u.Rate = q.User.Rate
		case "token_hash":
			if copy(u.Token[:], q.User.TokenHash); len(q.User.TokenHash) != len(u.Token) {
				err = errors.New("the token's hash is not a SHA-256 hash")
			}
		default:
			err = fmt.Errorf("a user has no field %.40q", field)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// changeUsers commits a command only if a trial run on the current user list succeeds. This keeps
// rejected changes out of the Raft log.
func (svc *Service) changeUsers(ctx context.Context, rep *seqpb.UserChangeReply, c state.Command, tried func(access.Users) (access.Users, error)) error {
	return svc.decideUsers(ctx, rep, func(m *state.Meta) (state.Command, error) {
		_, err := tried(m.Users)
		return c, err
	})
}

// decideUsers commits the command that the callback derives from the current user list, and waits until
// the nodes enforce the result. The command is nil if nothing needs to change.
func (svc *Service) decideUsers(ctx context.Context, rep *seqpb.UserChangeReply, decide func(*state.Meta) (state.Command, error)) error {
	if err := svc.commitUsers(ctx, decide); err != nil {
		return err
	}
	var version uint64
	if err := svc.group.Read(func(st *state.State) { version = st.Users.Version }); err != nil {
		return err
	}
	rep.Unconfirmed = svc.awaitEnforced(ctx, version)
	return nil
}

func (svc *Service) commitUsers(ctx context.Context, decide func(*state.Meta) (state.Command, error)) error {
	svc.users.Lock()
	defer svc.users.Unlock()
	if err := svc.requireDirectoryLeader(); err != nil {
		return err
	}
	leading, err := svc.leading()
	if err != nil {
		return err
	}
	var c state.Command
	if err := svc.examine(func(m *state.Meta) (invalid error) {
		c, invalid = decide(m)
		return invalid
	}); err != nil {
		return err
	}
	if c == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	// Ignore cancellation by the caller, so that the user list stays locked until the commit ends.
	return svc.commit(leading, c)
}

func userOf(pb *seqpb.User) (access.User, error) {
	u := access.User{Name: pb.GetName(), Space: pb.GetSpace(), Prefix: pb.GetPrefix(), Rate: pb.GetRate()}
	if n := copy(u.Token[:], pb.GetTokenHash()); n != 0 && n != len(u.Token) || n != len(pb.GetTokenHash()) {
		return u, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "a token's hash of %d bytes: want SHA-256", len(pb.GetTokenHash()))
	}
	var err error
	u.Role, err = access.ParseRole(pb.GetRole())
	return u, err
}

// UserList returns all users with their roles and restrictions.
func (svc *Service) UserList(context.Context, *seqpb.UserListRequest) (rep *seqpb.UserListReply, err error) {
	rep = &seqpb.UserListReply{}
	defer svc.refused(&rep.Refusal, &err)
	return rep, svc.readDirectory(func(st *state.State) {
		for _, u := range st.Meta.Users.List {
			rep.Users = append(rep.Users, &seqpb.User{
				Name: u.Name, Role: u.Role.String(), Space: u.Space, Prefix: u.Prefix, Rate: u.Rate, HasToken: u.Token != access.TokenHash{},
			})
		}
	})
}

// CutoverBegin starts taking over counters from a Redis server (a cutover), or changes the
// connection settings of a running cutover. The settings reach the nodes together with the user
// list.
func (svc *Service) CutoverBegin(ctx context.Context, q *seqpb.CutoverBeginRequest) (rep *seqpb.UserChangeReply, err error) {
	rep = &seqpb.UserChangeReply{}
	pb := q.Cutover
	if pb == nil {
		pb = &seqpb.Cutover{}
	}
	defer svc.audit(ctx, "begin cut-over", pb.Pattern+" from "+pb.Addr, &rep.Refusal, &err)
	if !utf8.ValidString(pb.Id) || !utf8.ValidString(pb.Addr) {
		return rep, status.Invalidf("a cutover's ID and address must be valid UTF-8")
	}
	c := access.Cutover{
		ID: pb.Id, Addr: pb.Addr, User: pb.User, Password: pb.Password, DB: pb.Db, TLS: pb.Tls, Pattern: pb.Pattern, Names: pb.Names, CA: pb.Ca,
	}
	var running *access.Cutover
	if err := svc.group.Read(func(st *state.State) { running = st.Users.Cutover }); err != nil {
		return rep, err
	}
	if running != nil && running.ID == c.ID && *running != c {
		return rep, svc.changeUsers(ctx, rep, state.BeginCutover{Cutover: c, Reconnect: true}, func(u access.Users) (access.Users, error) { return u.Reconnect(c) })
	}
	return rep, svc.changeUsers(ctx, rep, state.BeginCutover{Cutover: c, Key: access.NewToken()}, func(u access.Users) (access.Users, error) { return u.Begin(c, "any") })
}

// CutoverEnd ends a cutover, after which the nodes no longer contact the Redis server.
func (svc *Service) CutoverEnd(ctx context.Context, q *seqpb.CutoverEndRequest) (rep *seqpb.UserChangeReply, err error) {
	rep = &seqpb.UserChangeReply{}
	defer svc.audit(ctx, "end cut-over", q.Id, &rep.Refusal, &err)
	return rep, svc.changeUsers(ctx, rep, state.EndCutover{ID: q.Id}, func(u access.Users) (access.Users, error) { return u.End(q.Id) })
}

// CutoverGet returns the settings of the running Redis cutover, without the password.
func (svc *Service) CutoverGet(context.Context, *seqpb.CutoverGetRequest) (rep *seqpb.CutoverGetReply, err error) {
	rep = &seqpb.CutoverGetReply{}
	defer svc.refused(&rep.Refusal, &err)
	return rep, svc.readDirectory(func(st *state.State) {
		if c := st.Meta.Users.Cutover; c != nil {
			rep.Cutover = &seqpb.Cutover{Id: c.ID, Addr: c.Addr, User: c.User, Db: c.DB, Tls: c.TLS, Pattern: c.Pattern, Names: c.Names, Ca: c.CA}
		}
	})
}
