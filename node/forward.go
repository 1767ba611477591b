package node

import (
	"context"
	"log/slog"
	"sync"

	"go.uber.org/zap"
	"go.uber.org/zap/exp/zapslog"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// forward holds the SDK client that sends requests to other nodes. The client connects on first
// use, and gets its route table from this node or else from the stores.
type forward struct {
	as      rpc.Dialer
	servers []string
	cluster string
	log     *zap.Logger
	ctx     context.Context
	cancel  context.CancelFunc

	mu sync.Mutex
	c  *client.Client
	// closing counts the earlier clients that still wait for their calls.
	closing sync.WaitGroup
}

func newForward(as rpc.Dialer, servers []string, cluster string, log *zap.Logger) *forward {
	f := &forward{as: as, servers: servers, cluster: cluster, log: log}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	return f
}

func (f *forward) client(ctx context.Context) (*client.Client, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ctx.Err() != nil {
		return nil, status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node is stopping")
	}
	id := f.as.Cluster.ClusterID()
	if f.c != nil && (id == "" || id == f.c.Routes().ClusterID) {
		return f.c, nil
	}
	if old := f.c; old != nil { // This node has joined a rebuilt cluster, and a client stays with one.
		f.c = nil
		f.closing.Go(func() { _ = old.Close() })
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(f.ctx, cancel)()
	// By default, zapslog adds a stack trace to errors, which the rest of the node's log does not have.
	handler := zapslog.NewHandler(f.log.Core(), zapslog.WithName(f.log.Name()), zapslog.AddStacktraceAt(slog.LevelError+1))
	opts := []client.Option{
		client.WithCluster(f.cluster), client.WithClusterID(id),
		client.WithTokenSource(f.as.Token), client.WithLogger(slog.New(handler)), client.WithRelay(client.RelayNever),
	}
	if f.as.TLS != nil {
		opts = append(opts, client.WithTLS(f.as.TLS))
	}
	c, err := client.Dial(frames.WithWiring(ctx, frames.Wiring{InNode: true}), f.servers, opts...)
	if err != nil {
		return nil, err
	}
	f.c = c
	return c, nil
}

func (f *forward) close() {
	f.cancel()
	defer f.closing.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.c != nil {
		_ = f.c.Close()
		f.c = nil
	}
}
