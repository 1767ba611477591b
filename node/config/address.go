package config

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// address parses HOST:PORT. An empty host means all interfaces.
func address(s string) (host string, port int, err error) {
	host, p, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not HOST:PORT", s)
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("%q: the port is not a number up to 65535", s)
	}
	return host, int(n), nil
}

func wildcard(host string) bool {
	ip, _ := netip.ParseAddr(host) // A name gives the zero Addr, which is no wildcard.
	return host == "" || ip.IsUnspecified()
}

// advertised validates an address that other nodes and clients use to reach this node.
func advertised(s string) error {
	host, port, err := address(s)
	switch {
	case err != nil:
		return err
	case wildcard(host):
		return fmt.Errorf("%q is a wildcard: use a host at which other machines can reach this node", s)
	case port == 0:
		return fmt.Errorf("%q has no port: it must stay the same over restarts", s)
	}
	return nil
}

// Peer is a member of a StoreSvr group: ID=RAFT_ADDR/RPC_ADDR[/HTTP_ADDR].
type Peer struct{ ID, RaftAddr, RPCAddr, HTTPAddr string }

func parsePeer(s string) (Peer, error) {
	id, rest, ok := strings.Cut(s, "=")
	parts := strings.Split(rest, "/")
	if !ok || id == "" || len(parts) < 2 || len(parts) > 3 {
		return Peer{}, fmt.Errorf("%q: want ID=RAFT_ADDR/RPC_ADDR[/HTTP_ADDR]", s)
	}
	p := Peer{ID: id, RaftAddr: parts[0], RPCAddr: parts[1]}
	if len(parts) == 3 {
		p.HTTPAddr = parts[2]
	}
	for _, a := range parts {
		if err := advertised(a); err != nil {
			return Peer{}, fmt.Errorf("%q: %w", s, err)
		}
	}
	return p, nil
}

func name(s string) error {
	if s == "" {
		return errors.New("must be given")
	}
	if len(s) > 64 {
		return fmt.Errorf("%d bytes: at most 64 are allowed", len(s))
	}
	if !terms.IsLabel(s) {
		return fmt.Errorf("%q: only letters, digits, '-', '_' and '.' are allowed", s)
	}
	return nil
}
