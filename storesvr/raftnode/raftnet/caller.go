package raftnet

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"time"
)

// Anyone who can reach the Raft port can claim to be a member. A forged handshake could stop this
// node from voting, and a forged vote request could depose the leader. A node therefore calls back
// to the member's known address, and asks it to confirm the connection. An impostor would have to
// control that address.

// callbackTimeout limits connecting back to a peer to verify its identity. It must be shorter than
// the handshake timeout.
const callbackTimeout = time.Second

// errCallbackOnly ends a connection that a peer opened only to verify this node's identity.
var errCallbackOnly = errors.New("the connection was only an identity callback")

// newNonce creates and registers the nonce of an outgoing handshake. The returned function
// unregisters it.
func (l *streamLayer) newNonce() (word string, end func()) {
	word = rand.Text()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls[word] = true
	return word, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.calls, word)
	}
}

// answerCallback replies to a peer that is verifying this node's identity. It confirms only a nonce
// that belongs to one of this node's outgoing handshakes.
func (l *streamLayer) answerCallback(c net.Conn, h Host, asked *Preamble) error {
	own := h.Preamble(asked.Node)
	l.mu.Lock()
	if !l.calls[asked.Asks] {
		own.Refused = "that call did not come from this node"
	}
	l.mu.Unlock()
	return send(c, &own)
}

// verifyCaller confirms a caller's identity by connecting to the known addresses of the node that
// it claims to be. A caller with no known address is accepted only while this node is not in a Raft
// group yet.
func (l *streamLayer) verifyCaller(h Host, caller *Preamble) error {
	at, open := h.Whereabouts(caller.Node)
	if len(at) == 0 && !open {
		return fmt.Errorf("%q is not a known member: if it is one, and all members that this node knew are gone, start this node on an empty directory", caller.Node)
	}
	var errs []error
	for _, addr := range at {
		err := l.callBack(h, addr, caller)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("no node at %v confirms that the caller is %q: %w", at, caller.Node, err)
	}
	return nil
}

// callBack asks the node at the given address to confirm that it really opened an incoming
// connection.
func (l *streamLayer) callBack(h Host, addr string, caller *Preamble) error {
	c, err := l.connect(addr, callbackTimeout)
	if err != nil {
		return err
	}
	defer l.drop(c)
	if err := c.SetDeadline(time.Now().Add(callbackTimeout)); err != nil {
		return err
	}
	own := h.Preamble(caller.Node)
	own.To, own.Asks = caller.Node, caller.Call
	if err := send(c, &own); err != nil {
		return err
	}
	answer, err := l.receivePreamble(c)
	switch {
	case err != nil:
		return err
	case answer.Refused != "":
		return fmt.Errorf("it says: %s", answer.Refused)
	case answer.Node != caller.Node:
		return fmt.Errorf("it is %q", answer.Node)
	}
	return nil
}
