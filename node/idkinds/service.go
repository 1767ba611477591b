package idkinds

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// DefaultSpace holds the counters of all new ID generators.
	DefaultSpace = terms.GeneratorSpace
	// DefaultName is the generator name used if a caller gives none.
	DefaultName = "default"
	// CountMax is the maximum number of IDs per call to a Service.
	CountMax = 10_000
	// callTimeout bounds every call, even one without a deadline.
	callTimeout = 5 * time.Second
)

// Service generates and parses IDs for a node's clients. It creates one generator per kind, space
// and name, on first use.
type Service struct {
	client func(context.Context) (*client.Client, error)
	// This channel is used as a lock. It is held while a generator starts, which may take network
	// calls.
	starting chan struct{}

	mu sync.Mutex
	// nil after Close
	generators map[generatorKey]*running
	uses       uint64
}

var _ seqpb.Ids = (*Service)(nil)

// NewService returns a Service that allocates through the client that dial returns. The client must
// outlive the Service.
func NewService(dial func(context.Context) (*client.Client, error)) *Service {
	return &Service{client: dial, starting: make(chan struct{}, 1), generators: map[generatorKey]*running{}}
}

// Close stops the generators' background work.
func (s *Service) Close() {
	s.mu.Lock()
	all := s.generators
	s.generators = nil
	s.mu.Unlock()
	for _, g := range all {
		g.Close()
	}
}

// New implements seqpb.Ids.
func (s *Service) New(ctx context.Context, q *seqpb.NewIdsRequest) (*seqpb.NewIdsReply, error) {
	kind, err := Of(q.Kind)
	if err != nil {
		return nil, withStatusCode(err)
	}
	if q.Count < 1 || q.Count > CountMax {
		return nil, withStatusCode(fmt.Errorf("%w count %d: want 1 to %d", ids.ErrInvalid, q.Count, CountMax))
	}
	message, err := MessageOf(q.Time, q.Conversation)
	if err == nil {
		message, err = message.Above(kind, q.Above)
	}
	if err != nil {
		return nil, withStatusCode(err)
	}
	if err := access.LoginOf(ctx).Spend(uint64(q.Count)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	at := generatorKey{kind: kind.Name, space: cmp.Or(q.Space, DefaultSpace), name: cmp.Or(q.Name, DefaultName)}
	g, err := s.generator(ctx, kind, at)
	if err != nil {
		return nil, withStatusCode(err)
	}
	if message.above > 0 {
		c, err := s.client(ctx)
		if err == nil {
			err = message.Seed(ctx, c, at.space, at.name)
		}
		if err != nil {
			return nil, withStatusCode(err)
		}
	}
	reply := &seqpb.NewIdsReply{Ids: make([]*seqpb.Id, q.Count)}
	for i := range reply.Ids {
		text, err := g.Next(ctx, message)
		if errors.Is(err, ids.ErrClosed) { // the generator was evicted during this call
			if g, err = s.generator(ctx, kind, at); err == nil {
				text, err = g.Next(ctx, message)
			}
		}
		if err != nil {
			return nil, withStatusCode(err)
		}
		if reply.Ids[i], err = kind.Parse(text); err != nil {
			return nil, withStatusCode(err)
		}
	}
	return reply, nil
}

// Parse implements seqpb.Ids.
func (s *Service) Parse(_ context.Context, q *seqpb.ParseIdRequest) (*seqpb.Id, error) {
	kind, err := Of(q.Kind)
	if err != nil {
		return nil, withStatusCode(err)
	}
	id, err := kind.Parse(q.Id)
	if err != nil {
		return nil, withStatusCode(err)
	}
	return id, nil
}

// withStatusCode converts err to a status error. It reports an unknown outcome as "unavailable", so
// that clients retry. Retrying is safe, because the failed call returned no IDs.
func withStatusCode(err error) error {
	code := seqpb.Code_CODE_UNAVAILABLE
	var e *client.Error
	switch {
	case errors.Is(err, ids.ErrInvalid), errors.Is(err, ids.ErrOutOfReach):
		code = seqpb.Code_CODE_INVALID_ARGUMENT
	case errors.Is(err, ids.ErrUsedUp):
		code = seqpb.Code_CODE_BUSY
	case errors.As(err, &e) && e.Kind != client.KindUnknownResult:
		code = seqpb.Code(e.Kind)
	}
	return status.Refusef(code, "%v", err)
}
