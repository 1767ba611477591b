package raftnet

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"time"
)

// Whoever reaches the Raft port can say that it is a member. One preamble that has heard of
// a later mark would make this node a newcomer, and one vote request would end a term. So a
// node takes nobody's word: it calls back, where it knows the member to be, and asks whether
// that is who calls. An impostor would have to own a member's address.

// askTimeout bounds one question, within the handshake that waits for its answer.
const askTimeout = time.Second

// errAsked ends a connection that was for a question only.
var errAsked = errors.New("it only asked")

// calls are the words of the calls that this node is making.
type calls map[string]bool

// begin makes up the word of a new call; end forgets it.
func (l *streamLayer) begin() (word string, end func()) {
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

// answerAsked says whether a call is this node's.
func (l *streamLayer) answerAsked(c net.Conn, h Host, asked *Preamble) error {
	own := h.Preamble(asked.Node)
	l.mu.Lock()
	if !l.calls[asked.Asks] {
		own.Refused = "that call did not come from this node"
	}
	l.mu.Unlock()
	return send(c, &own)
}

// believe is nil if the caller is who it says, or if this node can know nobody yet.
func (l *streamLayer) believe(h Host, caller *Preamble) error {
	at, open := h.Whereabouts(caller.Node)
	if len(at) == 0 && !open {
		return fmt.Errorf("%q is not a known member: if it is one, and all members that this node knew are gone, start this node on an empty directory", caller.Node)
	}
	var errs []error
	for _, addr := range at {
		err := l.ask(h, addr, caller)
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

// ask asks at an address whether the call is made from there.
func (l *streamLayer) ask(h Host, addr string, caller *Preamble) error {
	c, err := l.connect(addr, askTimeout)
	if err != nil {
		return err
	}
	defer l.drop(c)
	if err := c.SetDeadline(time.Now().Add(askTimeout)); err != nil {
		return err
	}
	own := h.Preamble(caller.Node)
	own.To, own.Asks = caller.Node, caller.Call
	if err := send(c, &own); err != nil {
		return err
	}
	answer, err := l.hear(c)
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
