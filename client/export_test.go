package client

import (
	"context"

	"github.com/seqsvr/seqsvr/internal/admission"
)

// OpenWindows makes the windows of a Set so wide that no call waits. A window grows to twice the keys in
// flight, so it is enough to occupy a vast room for good, and to let one call wait.
func OpenWindows(c *Client, set string) {
	for _, w := range c.routes.set(set).windows {
		w.Take(1 << 30)
		_, _ = w.Wait(context.Background(), admission.Work{Keys: 1})
	}
}

// Identifying is a Transport that can ask a seed for its cluster ID.
type Identifying struct {
	Transport
	Identify func(ctx context.Context) string
}

func (t Identifying) identify(ctx context.Context, _ string) string { return t.Identify(ctx) }
