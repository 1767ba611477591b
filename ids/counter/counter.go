// Package counter lets package ids count in a cluster, through the SDK.
package counter

import (
	"context"
	"errors"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/ids"
)

// Of gives the counters of a space of names. They are named ids/…. A space of their own
// with small steps is best (docs/operate/steps.md): then the loss of a machine costs least.
func Of(c *client.Client, space string) ids.Counter { return counter{c, space} }

type counter struct {
	client *client.Client
	space  string
}

func (c counter) Alloc(ctx context.Context, key string, n uint32) (uint64, error) {
	return c.alloc(ctx, key, n)
}

// sharedRequest must never change: all processes send it, and deduplication gives them one answer.
var sharedRequest = [16]byte([]byte("ids/shared-claim"))

// AllocShared implements ids.SharingCounter.
func (c counter) AllocShared(ctx context.Context, key string) (uint64, error) {
	return c.alloc(ctx, key, 1, client.WithRequestID(sharedRequest))
}

// Advance implements ids.AdvancingCounter. It tries seeding first, which the allocate role may do.
func (c counter) Advance(ctx context.Context, key string, to uint64) error {
	target := client.Target{Key: client.Name(c.space, key), To: int64(to), IfNone: true}
	seeded, err := c.client.AdvanceMany(ctx, []client.Target{target})
	if err == nil && seeded[0].Current < target.To {
		_, err = c.client.Advance(ctx, target.Key, target.To)
	}
	return err
}

func (c counter) alloc(ctx context.Context, key string, n uint32, opts ...client.CallOption) (uint64, error) {
	for {
		r, err := c.client.AllocN(ctx, client.Name(c.space, key), int64(n), opts...)
		// Numbers whose answer was lost are nobody's, so others do as well.
		if errors.Is(err, client.ErrUnknownResult) && ctx.Err() == nil {
			continue
		}
		return uint64(r.First), err
	}
}
