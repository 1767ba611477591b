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
	for {
		r, err := c.client.AllocN(ctx, client.Name(c.space, key), int64(n))
		// Numbers whose answer was lost are nobody's, so others do as well.
		if errors.Is(err, client.ErrUnknownResult) && ctx.Err() == nil {
			continue
		}
		return uint64(r.First), err
	}
}
