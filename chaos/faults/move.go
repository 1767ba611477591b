package faults

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const movePollInterval = 20 * time.Millisecond

// Move starts a migration at the directory, and polls until it ends.
func (c processes) Move(ctx context.Context, from, to string) error {
	q := &seqpb.SetMoveRequest{From: from, To: to}
	for _, r := range c.half {
		q.Ranges = append(q.Ranges, r.Message())
	}
	directory := c.Sets()[0]
	var started *seqpb.SetMoveReply
	if err := c.ask(ctx, directory, rpc.ForwardUnary(&started, (*rpc.AdminConn).SetMove, q)); err != nil {
		return fmt.Errorf("move from %s to %s: %w", from, to, err)
	}
	m := started.Move
	for m.State != "done" && m.State != "aborted" {
		if !notify.Pause(ctx, movePollInterval) {
			return fmt.Errorf("move %d from %s to %s has not ended, it is %s (%s): %w", m.Id, from, to, m.State, m.Reason, ctx.Err())
		}
		// Ignore errors: the leader may have just failed, and the migration continues regardless.
		var polled *seqpb.SetMovesReply
		_ = c.ask(ctx, directory, rpc.ForwardUnary(&polled, (*rpc.AdminConn).SetMoves, &seqpb.SetMovesRequest{Id: m.Id}))
		if len(polled.GetMoves()) == 1 {
			m = polled.Moves[0]
		}
	}
	if m.State == "aborted" {
		return fmt.Errorf("move %d from %s to %s was aborted: %s", m.Id, from, to, m.Reason)
	}
	return nil
}
