// Package counter implements ids.Counter with a seqsvr cluster, through the Go SDK.
package counter

import (
	"context"
	"errors"
	"sync"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/ids"
)

// Of returns a Counter that stores its keys, which start with ids/, in the given space. That must be "conv", except
// for generators that already have their counters in another space of names.
func Of(c *client.Client, space string) ids.Counter { return counter{c, space, &sync.Map{}} }

type counter struct {
	client *client.Client
	space  string
	// confirmed has the home keys of the generators that were found in the space.
	confirmed *sync.Map
}

// The generators find these by type assertion.
var (
	_ ids.AdvancingCounter   = counter{}
	_ ids.CheckedCounter     = counter{}
	_ ids.LimitedCounter     = counter{}
	_ ids.PartitionedCounter = counter{}
	_ ids.RangedCounter      = counter{}
	_ ids.RestorableCounter  = counter{}
	_ ids.SharingCounter     = counter{}
)

func (c counter) Alloc(ctx context.Context, key string, n uint32) (uint64, error) {
	return c.alloc(ctx, key, n)
}

// Err implements ids.CheckedCounter.
func (c counter) Err() error { return c.client.Err() }

// SnowflakeWorkers implements ids.RangedCounter.
func (c counter) SnowflakeWorkers() (from, to uint32) {
	space, _ := c.client.Routes().Space(c.space)
	return space.Workers.Bounds()
}

// Partition implements ids.PartitionedCounter. It returns the key's Set, or "" for an invalid key.
func (c counter) Partition(name string) string {
	routes := c.client.Routes()
	space, _ := routes.Space(c.space)
	key, err := space.NameKey(name)
	if err != nil {
		return ""
	}
	set, _ := routes.Map.Lookup(key.Space, key.Position())
	return set
}

// CountMax implements ids.LimitedCounter.
func (c counter) CountMax() int64 {
	space, _ := c.client.Routes().Space(c.space)
	return int64(space.MaxJump)
}

// sharedRequest is a fixed request ID, so the cluster treats calls from all processes as retries of
// one call and gives them the same number. It must never change.
var sharedRequest = [16]byte([]byte("ids/shared-claim"))

// AllocShared implements ids.SharingCounter.
func (c counter) AllocShared(ctx context.Context, key string) (uint64, error) {
	return c.alloc(ctx, key, 1, client.WithRequestID(sharedRequest))
}

// Advance implements ids.AdvancingCounter. It first tries to initialize the counter as a new one,
// because that needs only the allocate role. Advancing an existing counter needs the operate role.
func (c counter) Advance(ctx context.Context, key string, to uint64) error {
	current, err := Seed(ctx, c.client, c.space, key, int64(to))
	if err == nil && current < int64(to) {
		_, err = c.client.Advance(ctx, client.Name(c.space, key), int64(to))
	}
	return err
}

// Seed makes a generator's counter start above a number, unless it is in use. It returns the counter's value.
func Seed(ctx context.Context, c *client.Client, space, key string, above int64) (current int64, err error) {
	if err := (counter{c, space, &sync.Map{}}).checkSpace(ctx, key, above); err != nil {
		return 0, err
	}
	seeded, err := c.AdvanceMany(ctx, []client.Target{{Key: client.Name(space, key), To: above, IfNone: true}})
	if err != nil {
		return 0, err
	}
	return seeded[0].Current, nil
}

// Reached returns the value of a generator's counter, or 0 if it is unused. Like Seed, it fails if the generator must
// not start above the number in this space.
func Reached(ctx context.Context, c *client.Client, space, key string, above int64) (int64, error) {
	in := counter{c, space, &sync.Map{}}
	if err := in.checkSpace(ctx, key, above); err != nil {
		return 0, err
	}
	return in.highest(ctx, space, key)
}

func (c counter) alloc(ctx context.Context, key string, n uint32, opts ...client.CallOption) (uint64, error) {
	if err := c.checkSpace(ctx, key, 0); err != nil {
		return 0, err
	}
	for {
		r, err := c.client.AllocN(ctx, client.Name(c.space, key), int64(n), opts...)
		// The failed call may have consumed numbers. That only wastes them, so a retry is safe.
		if errors.Is(err, client.ErrUnknownResult) && ctx.Err() == nil {
			continue
		}
		return uint64(r.First), err
	}
}
