package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Ask sends an admin call to each of the nodes in turn, and follows their redirects, until one executes it or
// refuses it for good. The call may be repeated after a lost reply.
func Ask(ctx context.Context, nodes []string, call rpc.Attempt) error {
	conns := leaderconn.New(rpc.Dialer{}.Admin)
	defer conns.Close()
	return conns.Once(ctx, nodes, true, call)
}

// Insist repeats [Ask] until the call succeeds or ctx ends. It is for a Set that may not have a leader yet.
func Insist(ctx context.Context, nodes []string, call rpc.Attempt) error {
	for {
		err := Ask(ctx, nodes, leaderconn.Within(statusTimeout, call))
		if err == nil {
			return nil
		}
		if !notify.Pause(ctx, 50*time.Millisecond) {
			return errors.Join(err, ctx.Err())
		}
	}
}

// createSets registers each further Set with the directory's leader, unless it is listed there.
func createSets(ctx context.Context, sets int, storesOf func(set string) []string) error {
	for n := 1; n < sets; n++ {
		name := setName(n)
		err := Insist(ctx, storesOf(setName(0)), func(ctx context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
			list, err := c.SetList(ctx, &seqpb.SetListRequest{})
			if err != nil || slices.ContainsFunc(list.Sets, func(s *seqpb.SetSummary) bool { return s.Name == name }) {
				return list.GetRefusal(), err
			}
			rep, err := c.SetCreate(ctx, &seqpb.SetCreateRequest{Name: name, Stores: storesOf(name)})
			return rep.GetRefusal(), err
		})
		if err != nil {
			return fmt.Errorf("cannot register set %s in the directory: %w", name, err)
		}
	}
	return nil
}
