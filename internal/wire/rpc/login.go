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
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// tokenHeader carries the login token, as in "Bearer seq_…".
	tokenHeader = "authorization"
	bearer      = "Bearer "
	// forHeader holds "ADDRESS USER" of the original client when a node forwards a call. The header
	// is trusted only if the caller is a node.
	forHeader = "seqsvr-for"
)

func (l *link) withCredentials(ctx context.Context) context.Context {
	t := access.TokenOf(ctx)
	c := access.From(ctx)
	forwarded := c.Addr != "" && c.Node == ""
	// If the node admitted a client before it knew of any user, only the client's token says who that is.
	unidentified := forwarded && c.User == "" && t != ""
	if l.token != nil && !unidentified {
		t = cmp.Or(l.token(), t)
	}
	if t = access.TrimToken(t); t != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, tokenHeader, bearer+t)
	}
	if forwarded {
		ctx = metadata.AppendToOutgoingContext(ctx, forHeader, c.Addr+" "+c.User)
	}
	return l.withCluster(ctx)
}

func incomingToken(ctx context.Context) string {
	md, _ := metadata.FromIncomingContext(ctx)
	if v := md.Get(tokenHeader); len(v) > 0 {
		return strings.TrimPrefix(v[0], bearer)
	}
	return ""
}

// loginOf authenticates the caller. For a call that a node forwarded, it returns the original
// client's login.
func loginOf(ctx context.Context, g *access.Guard) *access.Login {
	l := g.Login(access.From(ctx), incomingToken(ctx))
	md, _ := metadata.FromIncomingContext(ctx)
	if v := md.Get(forHeader); len(v) > 0 && l.IsNode() {
		addr, user, _ := strings.Cut(v[0], " ")
		return g.Login(access.Caller{Addr: addr, User: user}, "")
	}
	return l
}

// admit authorizes a call. Long-running streams use the returned function to check that the caller
// still has permission.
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
	if !g.HasUsers() { // forward the token, because other nodes may already require a login
		ctx = access.WithToken(ctx, incomingToken(ctx))
	}
	return access.WithLogin(ctx, l), allowed, allowed()
}

func endpointOf(ri rpcinfo.RPCInfo) string {
	return ri.Invocation().ServiceName() + "/" + ri.Invocation().MethodName()
}

// cancelReason returns the reason if the server canceled the call, because it is stopping or access
// was revoked. Otherwise it returns err.
func cancelReason(ctx context.Context, err error) error {
	var denied *access.DeniedError
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, ErrStopping):
		return ErrStopping
	case errors.As(cause, &denied):
		return denied
	}
	return err
}

var betweenNodes = map[string]bool{"Store": true, "Sets": true, "Peer": true}

// requireNode rejects calls to node-to-node services from callers without a node certificate. The
// check applies only if the port uses TLS or the connection is relayed. A pool may not call Sets, which is for stores.
func (s *Server) requireNode(ctx context.Context, service string) error {
	if betweenNodes[service] && (s.hasNodeCerts || ctx.Value(relayedKey{}) != nil) && access.From(ctx).Node == "" {
		return status.Refusef(seqpb.Code_CODE_UNAUTHORIZED, "%s is for nodes of the cluster: the caller presented no node certificate", service)
	}
	if service == "Sets" && terms.PoolOf(access.From(ctx).Node) != "" {
		return status.Refusef(seqpb.Code_CODE_UNAUTHORIZED, "Sets is for stores: the caller presented the certificate of a pool")
	}
	return nil
}
