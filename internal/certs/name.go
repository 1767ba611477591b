package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

const (
	scheme   = "seqsvr"
	kindNode = "node"
	kindUser = "user"
	kindPool = "pool"
)

// Name is the identity in a certificate. Exactly one of Node, User and Pool is set.
type Name struct {
	Cluster          string
	Node, User, Pool string
}

// nameOfNode returns the identity that a node's certificate must have.
func nameOfNode(cluster, node string) Name {
	if pool := terms.PoolOf(node); pool != "" {
		return Name{Cluster: cluster, Pool: pool}
	}
	return Name{Cluster: cluster, Node: node}
}

func (n Name) String() string { return n.url().String() }

func (n Name) url() *url.URL {
	kind, of := kindNode, n.Node
	if n.User != "" {
		kind, of = kindUser, n.User
	} else if n.Pool != "" {
		kind, of = kindPool, n.Pool
	}
	return &url.URL{Scheme: scheme, Host: n.Cluster, Path: "/" + kind + "/" + of}
}

var errNameless = errors.New("the certificate has no name seqsvr://CLUSTER/node/NAME or seqsvr://CLUSTER/user/NAME: make one with seqctl certs")

// NameOf returns the identity in a certificate. It fails unless there is exactly one.
func NameOf(c *x509.Certificate) (Name, error) {
	var found Name
	for _, u := range c.URIs {
		if u.Scheme != scheme {
			continue
		}
		kind, of, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
		n := Name{Cluster: u.Host}
		switch kind {
		case kindNode:
			n.Node = of
		case kindUser:
			n.User = of
		case kindPool:
			n.Pool = of
		}
		if n.Cluster == "" || n.Node+n.User+n.Pool == "" || strings.Contains(of, "/") || u.String() != n.String() {
			return Name{}, fmt.Errorf("the certificate's name %q is not seqsvr://CLUSTER/KIND/NAME with the kind node, pool or user", u)
		}
		if found != (Name{}) {
			return Name{}, fmt.Errorf("the certificate has two names, %s and %s", found, n)
		}
		found = n
	}
	if found == (Name{}) {
		return Name{}, errNameless
	}
	return found, nil
}

// Caller identifies the peer of an accepted connection. With TLS, the handshake must be complete,
// which it is after the first successful read.
func Caller(c net.Conn) access.Caller {
	if secure, ok := tcp.Layer[*tls.Conn](c); ok {
		return CallerOf(new(secure.ConnectionState()), c.RemoteAddr().String())
	}
	return CallerOf(nil, c.RemoteAddr().String())
}

// CallerOf is like Caller, but takes the TLS state and the remote address. s is nil without TLS.
func CallerOf(s *tls.ConnectionState, addr string) access.Caller {
	who := access.Caller{Addr: addr, TLS: s != nil}
	if s != nil && len(s.PeerCertificates) > 0 { // the listener has already verified the certificate
		if n, err := NameOf(s.PeerCertificates[0]); err == nil {
			who.Node, who.User = n.Node, n.User
			if n.Pool != "" {
				who.Node = terms.MemberName("*", n.Pool)
			}
		}
	}
	return who
}
