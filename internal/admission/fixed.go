package admission

import (
	"context"
	"time"
)

// newFixedGate returns a gate that lets a fixed amount of work be in progress, and queues the rest fairly.
func newFixedGate(keys int, h *history) *Gate {
	g := &Gate{history: h}
	g.limit.Store(int64(keys))
	return g
}

// pace spaces out work that does not report its end. Each piece of work uses one of the gate's slots, which
// then rests before it admits the next.
//
// It returns when the work may start, or fails as Gate.Wait does. Once the work has a slot, pace
// calls rest to learn how long that slot stays taken.
func (g *Gate) pace(ctx context.Context, work Work, rest func() time.Duration) error {
	work.Keys = 1
	slot, err := g.Wait(ctx, work)
	if err != nil {
		return err
	}
	if d := rest(); d > 0 {
		time.AfterFunc(d, slot.Leave)
	} else {
		slot.Leave()
	}
	return nil
}
