package allsets

import (
	"context"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// HasRedisPort reports whether any node serves Redis clients.
func HasRedisPort(t *client.Table) bool {
	return slices.ContainsFunc(t.Sets, func(set *router.SetRoutes) bool {
		return slices.ContainsFunc(set.Nodes, func(n router.Node) bool { return n.RedisAddr != "" })
	})
}

// RedisDatabases returns the cluster's mapping. If the cluster stores none yet, as during an upgrade, it
// returns the mapping that the cluster would take from its nodes.
func RedisDatabases(ctx context.Context, a *app.App, t *client.Table) (rediskey.Databases, error) {
	rep, err := app.Ask(ctx, a, app.Question, (*rpc.AdminConn).Status, &seqpb.StatusRequest{NoProbes: true})
	if err != nil {
		return nil, fmt.Errorf("read the cluster's Redis databases: %w", err)
	}
	if len(rep.Sets) > 0 && rep.Sets[0].RedisDatabasesStored {
		return rediskey.ParseStored(&rep.Sets[0].RedisDatabases)
	}
	settings, err := RedisSettings(ctx, a)
	if err != nil {
		return nil, fmt.Errorf("read the nodes' redis_databases: %w", err)
	}
	return rediskey.Databases(nil).Merge(settings, t.Spaces), nil
}

// RedisSettings returns the redis_databases of each node that has a Redis port.
func RedisSettings(ctx context.Context, a *app.App) (map[string]rediskey.Databases, error) {
	view, err := Ask(ctx, a)
	if err != nil {
		return nil, err
	}
	if err := view.Incomplete(); err != nil {
		return nil, err
	}
	var nodes []*seqpb.AllocStatus
	for i := range view.Sets {
		nodes = append(nodes, view.Sets[i].Said.Allocs...)
	}
	return rediskey.SettingsOf(nodes)
}
