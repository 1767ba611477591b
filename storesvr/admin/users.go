package admin

import (
	"context"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// UserAdd makes a user known.
func (d directory) UserAdd(ctx context.Context, q *seqpb.UserAddRequest) (rep *seqpb.UserChangeReply, err error) {
	rep = &seqpb.UserChangeReply{}
	defer d.noted(ctx, "add user", q.User.GetName()+" as "+q.User.GetRole(), &rep.Refusal, &err)
	user, err := userOf(q.User)
	if err != nil {
		return rep, status.Invalidf("%v", err)
	}
	return rep, d.changeUsers(ctx, state.PutUser{User: user, Key: access.NewToken()}, func(u access.Users) (access.Users, error) { return u.Add(user, "any") })
}

// UserRemove has a user forgotten; what they have open ends.
func (d directory) UserRemove(ctx context.Context, q *seqpb.UserRemoveRequest) (rep *seqpb.UserChangeReply, err error) {
	rep = &seqpb.UserChangeReply{}
	defer d.noted(ctx, "remove user", q.Name, &rep.Refusal, &err)
	return rep, d.changeUsers(ctx, state.DropUser{Name: q.Name}, func(u access.Users) (access.Users, error) { return u.Remove(q.Name) })
}

// changeUsers commits a change that tried finds possible: what is refused is not written to the log.
func (d directory) changeUsers(ctx context.Context, c state.Command, tried func(access.Users) (access.Users, error)) error {
	if err := d.directing(); err != nil {
		return err
	}
	var users access.Users
	if err := d.group.Read(func(st *state.State) { users = st.Meta.Users }); err != nil {
		return err
	}
	if _, err := tried(users); err != nil {
		return status.Invalidf("%v", err)
	}
	return d.decree(ctx, c)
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

// UserList answers who may do what.
func (d directory) UserList(context.Context, *seqpb.UserListRequest) (rep *seqpb.UserListReply, err error) {
	rep = &seqpb.UserListReply{}
	defer d.refused(&rep.Refusal, &err)
	if err := d.directing(); err != nil {
		return rep, err
	}
	return rep, d.group.Read(func(st *state.State) {
		for _, u := range st.Meta.Users.List {
			rep.Users = append(rep.Users, &seqpb.User{
				Name: u.Name, Role: u.Role.String(), Space: u.Space, Prefix: u.Prefix, Rate: u.Rate, HasToken: u.Token != access.TokenHash{},
			})
		}
	})
}

// CutoverBegin makes a cut-over known to all nodes, as a user is.
func (d directory) CutoverBegin(ctx context.Context, q *seqpb.CutoverBeginRequest) (rep *seqpb.UserChangeReply, err error) {
	rep = &seqpb.UserChangeReply{}
	pb := q.Cutover
	if pb == nil {
		pb = &seqpb.Cutover{}
	}
	defer d.noted(ctx, "begin cut-over", pb.Pattern+" from "+pb.Addr, &rep.Refusal, &err)
	c := access.Cutover{
		ID: pb.Id, Addr: pb.Addr, User: pb.User, Password: pb.Password, DB: pb.Db, TLS: pb.Tls, Pattern: pb.Pattern, Names: pb.Names,
	}
	var running *access.Cutover
	if err := d.group.Read(func(st *state.State) { running = st.Users.Cutover }); err != nil {
		return rep, err
	}
	if running != nil && running.ID == c.ID && *running != c {
		return rep, d.changeUsers(ctx, state.BeginCutover{Cutover: c, Reconnect: true}, func(u access.Users) (access.Users, error) { return u.Reconnect(c) })
	}
	return rep, d.changeUsers(ctx, state.BeginCutover{Cutover: c, Key: access.NewToken()}, func(u access.Users) (access.Users, error) { return u.Begin(c, "any") })
}

// CutoverEnd has nothing more asked of the other server.
func (d directory) CutoverEnd(ctx context.Context, q *seqpb.CutoverEndRequest) (rep *seqpb.UserChangeReply, err error) {
	rep = &seqpb.UserChangeReply{}
	defer d.noted(ctx, "end cut-over", q.Id, &rep.Refusal, &err)
	return rep, d.changeUsers(ctx, state.EndCutover{ID: q.Id}, func(u access.Users) (access.Users, error) { return u.End(q.Id) })
}

// CutoverGet answers the cut-over that is on, without the password.
func (d directory) CutoverGet(context.Context, *seqpb.CutoverGetRequest) (rep *seqpb.CutoverGetReply, err error) {
	rep = &seqpb.CutoverGetReply{}
	defer d.refused(&rep.Refusal, &err)
	if err := d.directing(); err != nil {
		return rep, err
	}
	return rep, d.group.Read(func(st *state.State) {
		if c := st.Meta.Users.Cutover; c != nil {
			rep.Cutover = &seqpb.Cutover{Id: c.ID, Addr: c.Addr, User: c.User, Db: c.DB, Tls: c.TLS, Pattern: c.Pattern, Names: c.Names}
		}
	})
}
