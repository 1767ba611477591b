package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/wire/relay"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// relayDialTimeout is shorter than the client's timeout, so that the client sees the dial error.
const relayDialTimeout = 700 * time.Millisecond

// relayPolicy authorizes tunnels through a client port. The target must be a node of this cluster,
// and the caller needs read permission. The target still authorizes each tunneled call.
type relayPolicy struct {
	cfg    *AllocConfig
	guard  *access.Guard
	routes *router.Hub
	dialer rpc.Dialer
}

type portKind int

const (
	unknownPort portKind = iota
	clientPort
	redisPort
	internalPort
)

func (g relayPolicy) open(caller access.Caller, q relay.Request) (net.Conn, error) {
	g.guard.Await(context.Background())
	login := g.guard.Login(caller, q.Token)
	if err := login.May(access.Rule{Role: access.Read}); err != nil {
		return nil, err
	}
	addr, kind := g.resolve(q.Target)
	switch {
	case kind == unknownPort:
		return nil, fmt.Errorf("%.300q is not a node of this cluster", q.Target)
	case kind != clientPort && !g.allowsAdmin(login):
		return nil, errors.New("this port does not give access to administration: set admin_on_rpc to true on the node")
	}
	c, err := tcp.Dial("tcp", addr, relayDialTimeout)
	if err == nil && kind == internalPort && g.cfg.Certs == nil {
		if _, err = io.WriteString(c, relay.ClientMark); err != nil {
			c.Close()
		}
	}
	return c, err
}

// allowsAdmin reports whether the caller may open a tunnel to an internal port. Tunnels bypass
// firewalls, so the caller must be logged in unless the client port already exposes the admin API.
func (g relayPolicy) allowsAdmin(login *access.Login) bool {
	user := login.Caller().User
	return g.cfg.servesAdminOnRPC() || g.cfg.AdminOnRPC == nil && user != "" && user != access.Anonymous
}

func (g relayPolicy) resolve(target string) (addr string, kind portKind) {
	if target == relay.AdminPort {
		return g.cfg.Admin.Addr().String(), internalPort
	}
	if slices.Contains(g.cfg.Stores, target) {
		return target, internalPort
	}
	for _, set := range g.routes.Load().Sets {
		if slices.Contains(set.Stores, target) {
			return target, internalPort
		}
		if kind := allocPort(set.Nodes, target); kind != unknownPort {
			return target, kind
		}
	}
	return target, g.askStores(target)
}

func allocPort(nodes []router.Node, target string) portKind {
	for _, n := range nodes {
		switch target {
		case n.Addr:
			return clientPort
		case n.RedisAddr:
			return redisPort
		}
	}
	return unknownPort
}

// askStores looks up an address that is not in the route table, by asking the stores of other Sets
// whether it belongs to one of their AllocSvrs.
func (g relayPolicy) askStores(target string) (kind portKind) {
	ctx, cancel := context.WithTimeout(context.Background(), relayDialTimeout)
	defer cancel()
	var stores []string
	for _, set := range g.routes.Load().Sets {
		if len(set.Nodes) == 0 {
			stores = append(stores, set.Stores...)
		}
	}
	answers := make(chan portKind, len(stores))
	for _, store := range stores {
		go func() { answers <- g.askStore(ctx, store, target) }()
	}
	for range stores {
		if kind = <-answers; kind != unknownPort {
			break
		}
	}
	return kind
}

func (g relayPolicy) routesOf(ctx context.Context, store string) (*seqpb.RouteTable, error) {
	return rpc.Ask(ctx, g.dialer.Seq, store, (*rpc.SeqConn).GetRoutes, &seqpb.RoutesRequest{Cluster: g.cfg.Cluster})
}

func (g relayPolicy) askStore(ctx context.Context, store, target string) (kind portKind) {
	reply, err := g.routesOf(ctx, store)
	if err != nil {
		return unknownPort
	}
	routes, _ := router.ParseDelta(reply)
	for i := range routes.Sets {
		kind = cmp.Or(kind, allocPort(routes.Sets[i].Nodes, target))
	}
	return kind
}
