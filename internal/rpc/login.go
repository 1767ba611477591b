package rpc

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/metadata"
	"github.com/cloudwego/kitex/pkg/rpcinfo"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// tokenHeader has a token, as in "Bearer seq_…".
	tokenHeader = "authorization"
	bearer      = "Bearer "
	// forHeader says for whom a node passes a call on: an address, a space, and the name
	// of a user or nothing. It is believed only of nodes.
	forHeader = "seqsvr-for"
)

// identified has a call show a token, and say for whom it is made.
func (l *link) identified(ctx context.Context) context.Context {
	t := access.TokenOf(ctx)
	if l.token != nil {
		t = cmp.Or(l.token(), t)
	}
	if t = access.TrimToken(t); t != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, tokenHeader, bearer+t)
	}
	if c := access.From(ctx); c.Addr != "" && c.Node == "" {
		ctx = metadata.AppendToOutgoingContext(ctx, forHeader, c.Addr+" "+c.User)
	}
	return l.withCluster(ctx)
}

// shownToken is what a caller shows; "" for nothing.
func shownToken(ctx context.Context) string {
	md, _ := metadata.FromIncomingContext(ctx)
	if v := md.Get(tokenHeader); len(v) > 0 {
		return strings.TrimPrefix(v[0], bearer)
	}
	return ""
}

// loginOf is who makes a call.
func loginOf(ctx context.Context, g *access.Guard) *access.Login {
	l := g.Login(access.From(ctx), shownToken(ctx))
	md, _ := metadata.FromIncomingContext(ctx)
	if v := md.Get(forHeader); len(v) > 0 && l.IsNode() {
		addr, user, _ := strings.Cut(v[0], " ")
		return g.Login(access.Caller{Addr: addr, User: user}, "")
	}
	return l
}

// admit lets a call in, or says why not. allowed asks again, for a stream that goes on.
func admit(ctx context.Context, g *access.Guard, ri rpcinfo.RPCInfo) (_ context.Context, allowed func() error, err error) {
	if g == nil {
		return ctx, nil, nil
	}
	rule := access.RuleOf(access.RPC, endpointOf(ri))
	if rule.Role != access.Node {
		g.Await(ctx)
	}
	l := loginOf(ctx, g)
	allowed = func() error { return l.May(rule) }
	if !g.HasUsers() { // others may know of the first ones already, and judge
		ctx = access.WithToken(ctx, shownToken(ctx))
	}
	return access.WithLogin(ctx, l), allowed, allowed()
}

// endpointOf names a call as the access rules do.
func endpointOf(ri rpcinfo.RPCInfo) string {
	return ri.Invocation().ServiceName() + "/" + ri.Invocation().MethodName()
}

// endedFor is why a call's context ended, if the server did it; else err.
func endedFor(ctx context.Context, err error) error {
	var denied *access.DeniedError
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, ErrStopping):
		return ErrStopping
	case errors.As(cause, &denied):
		return denied
	}
	return err
}

// betweenNodes are the services that nodes have for each other.
var betweenNodes = map[string]bool{"Store": true, "Sets": true, "Peer": true}

// forNodes refuses callers that are no nodes where these can prove that they are.
func (s *Server) forNodes(ctx context.Context, service string) error {
	if betweenNodes[service] && (s.proven || ctx.Value(relayedKey{}) != nil) && access.From(ctx).Node == "" {
		return status.Refusef(seqpb.Code_CODE_UNAUTHORIZED, "%s is for nodes of the cluster: the caller presented no node certificate", service)
	}
	return nil
}
