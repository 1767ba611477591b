package main

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// exactSpace is the space that --exact adds. It stays in exact mode for the whole run.
var exactSpace = terms.Space{ID: 3, Name: "chat", Kind: terms.KindName}

const (
	switchFault    = "switch-space"
	switchPauseMax = 2 * time.Second
)

func addExactSpace(ctx context.Context, stores []string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	q := &seqpb.SpaceAddRequest{Space: &seqpb.Space{Name: exactSpace.Name, Kind: exactSpace.Kind.String(), Exact: true}}
	return cluster.Insist(ctx, stores, rpc.ForwardUnary(new(*seqpb.SpaceAddReply), (*rpc.AdminConn).SpaceAdd, q))
}

// switchSpaces toggles exact mode on the default spaces until ctx is done. It runs concurrently
// with fault injection, so that faults also occur during a mode change.
func switchSpaces(ctx context.Context, stores []string, seed uint64, rec *history.Recorder) {
	rng, spaces := rand.New(rand.NewPCG(seed, 2)), terms.DefaultSpaces()
	for notify.Pause(ctx, time.Duration(rng.Int64N(int64(switchPauseMax)))) {
		s, start := &spaces[rng.IntN(len(spaces))], rec.Stamp()
		s.Exact = !s.Exact
		q := &seqpb.SpaceSetRequest{Space: &seqpb.Space{Name: s.Name, Exact: s.Exact}, Setting: status.SettingExact}
		if cluster.Insist(ctx, stores, rpc.ForwardUnary(new(*seqpb.SpaceSetReply), (*rpc.AdminConn).SpaceSet, q)) == nil {
			rec.Add(history.Fault{Name: switchFault, Node: s.Name, Start: start, End: rec.Stamp(), Planned: true})
		}
	}
}
