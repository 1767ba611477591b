package client

import (
	"context"
	"math"
	"math/rand/v2"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
)

// OpenWindows makes the windows of a Set so wide that no call waits. A window grows to twice the keys in
// flight, so it is enough to occupy a vast room for good, and to let one call wait.
func OpenWindows(c *Client, set string) {
	for kind := range trafficKinds {
		w := admission.NewClientWindow(math.MaxInt, math.MaxInt)
		c.routes.set(set).windows[kind] = w
		w.Take(1 << 30)
		_, _ = w.Wait(context.Background(), admission.Work{Keys: 1})
	}
}

// WithTransport replaces the network.
func WithTransport(t frames.Transport) Option { return func(o *options) { o.transport = t } }

// WrapTransport replaces the transport that the client already has.
func WrapTransport(wrap func(frames.Transport) frames.Transport) Option {
	return func(o *options) { o.transport = wrap(o.transport) }
}

// WithIdentify lets a client with a custom transport ask a seed for its cluster ID.
func WithIdentify(identify func(ctx context.Context, addr string) string) Option {
	return func(o *options) { o.identify = identify }
}

// WithSeed makes the order of servers and the jitter of back-offs repeatable.
func WithSeed(seed uint64) Option {
	return func(o *options) { o.rand = &lockedRand{r: rand.New(rand.NewPCG(seed, 0))} }
}

// QueuedKeys returns the number of operations in all lanes.
func QueuedKeys(c *Client) (keys int) {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	for _, n := range c.pool.nodes {
		n.mu.Lock()
		for _, l := range n.lanes {
			keys += len(l.queue)
		}
		n.mu.Unlock()
	}
	return keys
}
