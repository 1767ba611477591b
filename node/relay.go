package node

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/relay"
	"github.com/seqsvr/seqsvr/internal/tcp"
	"github.com/seqsvr/seqsvr/router"
)

// relayDialTimeout is shorter than the clients' own limit, so that they learn the reason.
const relayDialTimeout = 700 * time.Millisecond

// relayGate decides which tunnels a client port opens: only to nodes of this cluster,
// and only for callers who may read its routes. The target checks each call itself.
type relayGate struct {
	cfg    *AllocConfig
	guard  *access.Guard
	routes *router.Hub
}

type portKind int

const (
	unknownPort portKind = iota
	clientPort
	redisPort
	internalPort
)

func (g relayGate) open(caller access.Caller, q relay.Request) (net.Conn, error) {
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

// allowsAdmin keeps a firewall around the internal ports effective against callers without a login.
func (g relayGate) allowsAdmin(login *access.Login) bool {
	user := login.Caller().User
	return g.cfg.servesAdminOnRPC() || g.cfg.AdminOnRPC == nil && user != "" && user != access.Anonymous
}

func (g relayGate) resolve(target string) (addr string, kind portKind) {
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
		for _, n := range set.Nodes {
			switch target {
			case n.Addr:
				return target, clientPort
			case n.RedisAddr:
				return target, redisPort
			}
		}
	}
	return "", unknownPort
}
