// Package leaderconn forwards a call to the leader of a Set's stores. It follows redirects, waits
// for elections and reports failures as typed errors. seqctl, the HTTP API, AllocSvrs and stores
// all use it.
package leaderconn

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// hintsMax limits the redirects that a call follows. The longest valid chain is to another Set,
	// then to its leader, then to a newly elected leader.
	hintsMax = 3
	// retryPause is the pause between attempts to reach the leader. It is shorter than an election.
	retryPause = 100 * time.Millisecond
)

// RefusedError reports that a server's reply rejected the call.
type RefusedError struct{ Refusal *seqpb.Refusal }

func (e *RefusedError) Error() string { return e.Refusal.Message }

// RefusalOf returns the refusal in err, or nil if err is not a *RefusedError.
func RefusalOf(err error) *seqpb.Refusal {
	if e, ok := errors.AsType[*RefusedError](err); ok {
		return e.Refusal
	}
	return nil
}

// NoLeaderError reports that Do stopped waiting for a leader. It wraps the last attempt's error.
type NoLeaderError struct{ error }

func (e *NoLeaderError) Unwrap() error { return e.error }

// Reply is a reply or a stream message that can carry a refusal.
type Reply interface{ GetRefusal() *seqpb.Refusal }

// Attempt sends a call to one server. It returns a Refusal if the server rejected the call.
type Attempt[C any] = func(context.Context, C) (*seqpb.Refusal, error)

// Within returns an Attempt that runs the given one with a timeout of d.
func Within[C any](d time.Duration, attempt Attempt[C]) Attempt[C] {
	return func(ctx context.Context, c C) (*seqpb.Refusal, error) {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		return attempt(ctx, c)
	}
}

// Conns caches one connection per store or forwarding node, until it is closed.
type Conns[C io.Closer] struct {
	dial func(addr string) (C, error)

	mu     sync.Mutex
	closed bool
	conns  map[string]C
	// An address is marked as a likely leader if its last call needed no redirect or retry.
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

// Once tries each address in turn, following redirects, until a server executes the call or rejects
// it permanently (*RefusedError). If safe is true, the call is also retried after a lost reply, so
// it must be idempotent.
func (s *Conns[C]) Once(ctx context.Context, addrs []string, safe bool, attempt Attempt[C]) error {
	var err error = &status.NotSent{Err: errors.New("no store is known")}
	for _, addr := range s.leaderFirst(addrs) {
		err = s.send(ctx, addr, attempt)
		for hints := 0; hints < hintsMax && RefusalOf(err).GetLeader() != ""; hints++ {
			addr = RefusalOf(err).Leader
			err = s.send(ctx, addr, attempt)
		}
		retry := Retryable(err, safe)
		s.mu.Lock()
		s.leads[addr] = !retry
		s.mu.Unlock()
		if !retry {
			break
		}
	}
	return err
}

// Do calls [Conns.Once] repeatedly, with a pause between calls, until a leader accepts the call.
// It returns a *NoLeaderError when ctx ends or the optional keepWaiting callback returns false.
func (s *Conns[C]) Do(ctx context.Context, addrs func() []string, safe bool, keepWaiting func() bool, attempt Attempt[C]) error {
	for {
		err := s.Once(ctx, addrs(), safe, attempt)
		if !Retryable(err, safe) {
			return err
		}
		if keepWaiting != nil && !keepWaiting() || !notify.Pause(ctx, retryPause) {
			return &NoLeaderError{err}
		}
	}
}

func (s *Conns[C]) send(ctx context.Context, addr string, attempt Attempt[C]) error {
	c, err := s.To(addr)
	if err != nil {
		return err
	}
	r, err := attempt(ctx, c)
	if err == nil && r.GetCode() != seqpb.RefusalCode_REFUSAL_NONE {
		return &RefusedError{r}
	}
	return err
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

// Transient reports whether a refusal only means that the server is not the leader or is not ready.
func Transient(r *seqpb.Refusal) bool {
	return r.GetCode() == seqpb.RefusalCode_REFUSAL_NOT_LEADER || r.GetCode() == seqpb.RefusalCode_REFUSAL_NOT_READY
}

// Retryable reports whether a call that ended with err may be sent again, later or to another store.
func Retryable(err error, safe bool) bool {
	if r := RefusalOf(err); r != nil || err == nil {
		return Transient(r)
	}
	switch status.CodeOf(err) {
	case seqpb.Code_CODE_UNAVAILABLE, seqpb.Code_CODE_NOT_READY:
		return true
	case seqpb.Code_CODE_UNKNOWN_RESULT:
		return safe
	}
	return false
}
