package main

import (
	"context"
	"encoding/binary"
	"math/rand/v2"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

// A deduplicator is a deployment that can store an application's request ID with each number.
type deduplicator interface {
	// withRequestIDs returns a client that gives each number a new ID. It is called after connect.
	withRequestIDs(ctx context.Context) bench.Driver
}

var _, _ deduplicator = (*seqsvrCluster)(nil), redisReplicated{}

// newRequestID stands for a message's UUID.
func newRequestID() (id [16]byte) {
	binary.LittleEndian.PutUint64(id[:8], rand.Uint64())
	binary.LittleEndian.PutUint64(id[8:], rand.Uint64())
	return id
}

func (s *seqsvrCluster) withRequestIDs(context.Context) bench.Driver {
	return func(names []string, numbers []uint64) error {
		if len(names) == 1 {
			return s.allocOne(names[0], &numbers[0], client.WithRequestID(newRequestID()))
		}
		requests := requestsFor(names)
		for i := range requests {
			requests[i].RequestID = newRequestID()
		}
		return s.allocMany(requests, numbers)
	}
}

// incrementOnce gives each key the number that its request ID already has, or else the next one. Like
// seqsvr, it keeps an ID for 20 minutes.
const incrementOnce = `
local numbers = {}
for i, key in ipairs(KEYS) do
  local request = key .. ARGV[i]
  numbers[i] = redis.call('GET', request)
  if not numbers[i] then
    numbers[i] = redis.call('INCR', key)
    redis.call('SET', request, numbers[i], 'EX', '1200')
  end
end
return numbers`

func (r redisReplicated) withRequestIDs(ctx context.Context) bench.Driver {
	c := r.dialPrimary(callTimeout)
	return coalesceOverlapping(r.box, func(names []string, numbers []uint64) error {
		ids := make([]any, len(names))
		for i := range ids {
			id := newRequestID()
			ids[i] = id[:]
		}
		return r.incrementWithIDs(ctx, c, names, ids, numbers)
	})
}

func (r redisReplicated) incrementWithIDs(ctx context.Context, c *redis.Client, names []string, ids []any, numbers []uint64) error {
	p := c.Pipeline()
	script := p.Eval(ctx, incrementOnce, names, ids...)
	replicated := r.queueWait(ctx, p, callTimeout)
	if _, err := p.Exec(ctx); err != nil {
		return err
	}
	got, err := script.Uint64Slice()
	if err != nil {
		return err
	}
	copy(numbers, got)
	return replicated()
}
