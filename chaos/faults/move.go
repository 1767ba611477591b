package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const movePollInterval = 20 * time.Millisecond

// Move starts a migration through any running node, and polls until it ends.
func (c processes) Move(ctx context.Context, from, to string) error {
	q := &seqpb.SetMoveRequest{From: from, To: to}
	for _, r := range c.half {
		q.Ranges = append(q.Ranges, r.Message())
	}
	var m *seqpb.MoveStatus
	if err := c.askAny(ctx, slices.Concat(c.p.Stores, c.p.Allocs), func(conn *rpc.AdminConn) error {
		rep, err := conn.SetMove(ctx, q)
		if err != nil {
			return err
		}
		m = rep.Move
		return refused(rep.Refusal)
	}); err != nil {
		return fmt.Errorf("move from %s to %s: %w", from, to, err)
	}
	for m.State != "done" && m.State != "aborted" {
		if !notify.Pause(ctx, movePollInterval) {
			return fmt.Errorf("move %d from %s to %s has not ended, it is %s (%s): %w", m.Id, from, to, m.State, m.Reason, ctx.Err())
		}
		// Ignore errors: the leader may have just failed, and the migration continues regardless.
		_ = c.askAny(ctx, slices.Concat(c.p.Stores, c.p.Allocs), func(conn *rpc.AdminConn) error {
			rep, err := conn.SetMoves(ctx, &seqpb.SetMovesRequest{Id: m.Id})
			if err == nil && len(rep.Moves) == 1 {
				m = rep.Moves[0]
			}
			return errors.Join(err, refused(rep.GetRefusal()))
		})
	}
	if m.State == "aborted" {
		return fmt.Errorf("move %d from %s to %s was aborted: %s", m.Id, from, to, m.Reason)
	}
	return nil
}
