// Package leaderconn sends a call to the leader of a Set's stores, following redirects.
package leaderconn

import (
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// hintsMax limits the redirects that a call follows. A call may need three: to the Set that holds
// the cluster directory, to that Set's leader, and to a newly elected leader.
const hintsMax = 3

// Conns caches one connection per store or forwarding node, until it is closed.
type Conns[C io.Closer] struct {
	dial func(addr string) (C, error)

	mu     sync.Mutex
	closed bool
	conns  map[string]C
	// The leads map records which addresses are probably leaders, because their last call needed no
	// redirect or retry.
	leads map[string]bool
}

// New returns a Conns that opens its connections with dial.
func New[C io.Closer](dial func(addr string) (C, error)) *Conns[C] {
	return &Conns[C]{dial: dial, conns: map[string]C{}, leads: map[string]bool{}}
}

// Close closes the connections, and prevents new ones.
func (s *Conns[C]) Close() {
	s.mu.Lock()
	conns := s.conns
	s.conns, s.closed = nil, true
	s.mu.Unlock()
	for _, c := range conns {
		_ = c.Close()
	}
}

// To returns the connection to an address, dialing if needed. After an error, nothing was sent.
func (s *Conns[C]) To(addr string) (C, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, ok := s.conns[addr]
	if ok {
		return c, nil
	}
	if s.closed {
		return c, status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node is stopping")
	}
	c, err := s.dial(addr)
	if err != nil {
		return c, &status.NotSent{Err: err}
	}
	s.conns[addr] = c
	return c, nil
}

var errNone = &status.NotSent{Err: errors.New("no store is known")}

// Call tries each of addrs once, following redirects to the leader, until the call succeeds or is
// rejected permanently. If repeatable is set, the call must be idempotent, and is also retried
// after a lost reply.
func (s *Conns[C]) Call(addrs []string, repeatable bool, call func(C) (*seqpb.Refusal, error)) (*seqpb.Refusal, error) {
	var r *seqpb.Refusal
	var err error = errNone
	for _, addr := range s.leaderFirst(addrs) {
		for hints := 0; ; hints++ {
			var c C
			if c, err = s.To(addr); err == nil {
				r, err = call(c)
			}
			if err != nil || r.GetLeader() == "" || hints == hintsMax {
				break
			}
			addr = r.Leader
		}
		passing := Passing(r, err, repeatable)
		s.mu.Lock()
		s.leads[addr] = !passing
		s.mu.Unlock()
		if !passing {
			break
		}
	}
	return r, err
}

func (s *Conns[C]) leaderFirst(addrs []string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(addrs, func(addr string) bool { return s.leads[addr] })
	if i <= 0 {
		return addrs
	}
	return slices.Concat(addrs[i:i+1], addrs[:i], addrs[i+1:])
}

// Passing reports whether a call's failure is transient, so that the call may be retried later or
// on another store.
func Passing(r *seqpb.Refusal, err error, repeatable bool) bool {
	if err == nil {
		return r.GetCode() == seqpb.RefusalCode_REFUSAL_NOT_LEADER || r.GetCode() == seqpb.RefusalCode_REFUSAL_NOT_READY
	}
	switch status.CodeOf(err) {
	case seqpb.Code_CODE_UNAVAILABLE, seqpb.Code_CODE_NOT_READY:
		return true
	case seqpb.Code_CODE_UNKNOWN_RESULT:
		return repeatable
	}
	return false
}
