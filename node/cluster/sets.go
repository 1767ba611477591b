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

// createPause is the wait between attempts to register a Set, whose stores may not have a leader
// yet.
const createPause = 50 * time.Millisecond

func createSets(ctx context.Context, sets int, storesOf func(set string) []string) error {
	for n := 1; n < sets; n++ {
		if err := createSet(ctx, storesOf(setName(0)), setName(n), storesOf(setName(n))); err != nil {
			return err
		}
	}
	return nil
}

// createSet registers a Set with the directory's leader, and retries until the Set is listed.
func createSet(ctx context.Context, directory []string, name string, addrs []string) error {
	conns := leaderconn.New(rpc.Dialer{}.Admin)
	defer conns.Close()
	for {
		err := conns.Once(ctx, directory, true, leaderconn.Within(statusTimeout, func(ctx context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
			list, err := c.SetList(ctx, &seqpb.SetListRequest{})
			if err != nil || slices.ContainsFunc(list.Sets, func(s *seqpb.SetSummary) bool { return s.Name == name }) {
				return list.GetRefusal(), err
			}
			rep, err := c.SetCreate(ctx, &seqpb.SetCreateRequest{Name: name, Stores: addrs})
			return rep.GetRefusal(), err
		}))
		if err == nil {
			return nil
		}
		if !notify.Pause(ctx, createPause) {
			return fmt.Errorf("cannot register set %s in the directory: %w", name, errors.Join(err, ctx.Err()))
		}
	}
}
