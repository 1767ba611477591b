package raftnet

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

// Raft needs a quorum to change a member's address, so it cannot recover if most members change
// address at once. The transport therefore also looks for a member at the addresses from the
// configuration file and from other members. To keep an outdated clone from voting, it accepts a
// node found this way only if the node has the member's latest data.

// dialMember connects to a member at the address in the Raft configuration, or at any other address
// known for it.
func (l *streamLayer) dialMember(node, recorded string, timeout time.Duration) (net.Conn, Preamble, error) {
	h, err := l.currentHost()
	if err != nil {
		return nil, Preamble{}, err
	}
	others, open := h.Whereabouts(node)
	others = slices.DeleteFunc(others, func(addr string) bool { return addr == recorded })
	if open || len(others) == 0 {
		return l.dial(h, node, recorded, timeout, nil)
	}
	addrs := append([]string{recorded}, others...)
	if i := slices.Index(addrs, l.reachedAt(node)); i > 0 {
		addrs[0], addrs[i] = addrs[i], addrs[0]
	}
	var errs []error
	for _, addr := range addrs {
		check := checkLatest
		if addr == recorded {
			check = nil
		}
		conn, p, err := l.dial(h, node, addr, min(timeout, 2*callbackTimeout), check)
		if err == nil {
			return conn, p, nil
		}
		errs = append(errs, err)
	}
	return nil, Preamble{}, errors.Join(errs...)
}

// checkLatest rejects a peer whose data is older than what this node last saw from the same member.
func checkLatest(own, peer *Preamble) error {
	if peer.Idle || peer.BootstrapID == "" || !peer.Marks.Remember(own.Seen) {
		return fmt.Errorf("%s is recorded at another address, and the node at this one does not have its latest data", peer.Node)
	}
	return nil
}

// ReachedAt returns the Raft address at which a member last answered, or "".
func (t *Transport) ReachedAt(node string) string { return t.layer.reachedAt(node) }

func (l *streamLayer) reachedAt(node string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reached[node]
}

func (l *streamLayer) noteReached(node, addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reached[node] = addr
}
