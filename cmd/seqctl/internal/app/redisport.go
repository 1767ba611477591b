package app

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/rediskey"
)

// This file finds out how the cluster's Redis-compatible ports map Redis database numbers
// to key spaces.

const flagName = "redis-databases"

// DeclareRedisFlag adds --redis-databases, which supplies the mapping instead of querying the nodes.
func DeclareRedisFlag(fs *pflag.FlagSet) {
	fs.StringSlice(flagName, nil, "the cluster's redis_databases setting, if seqctl cannot query the Redis ports")
}

// RedisAddrs lists the Redis ports.
func RedisAddrs(t *client.Table) (addrs []string) {
	for _, set := range t.Sets {
		for _, n := range set.Nodes {
			if n.RedisAddr != "" {
				addrs = append(addrs, n.RedisAddr)
			}
		}
	}
	return addrs
}

// RedisDatabases reads the redis_databases setting from every node. It fails if the nodes map the given
// database number differently.
func RedisDatabases(ctx context.Context, a *App, fs *pflag.FlagSet, t *client.Table, db int) (dbs rediskey.Databases, err error) {
	if fs.Changed(flagName) {
		entries, _ := fs.GetStringSlice(flagName)
		if dbs, err = rediskey.ParseDatabases(entries); err != nil {
			return nil, cli.Usagef("--redis-databases: %w", err)
		}
		return dbs, nil
	}
	var answered string
	var unanswered error
	for _, addr := range RedisAddrs(t) {
		other, err := ask(ctx, a, addr)
		if err != nil {
			unanswered = fmt.Errorf("cannot read redis_databases from the Redis port %s: %w: pass the setting with --redis-databases ('' if it is unset)", addr, err)
			continue
		}
		if answered != "" && !slices.Equal(dbs[db], other[db]) {
			return nil, fmt.Errorf("the Redis ports %s and %s map database %d differently: give all nodes the same redis_databases", answered, addr, db)
		}
		dbs, answered = other, addr
	}
	// One answer is enough for database 0, so that a node that is down does not stop the usual commands.
	if answered != "" && db == 0 {
		return dbs, nil
	}
	return dbs, unanswered
}

func ask(ctx context.Context, a *App, addr string) (rediskey.Databases, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	dial := func(context.Context, string, string) (net.Conn, error) { return a.DialNode(addr) }
	c := redis.NewClient(&redis.Options{Addr: addr, Password: a.Token, Dialer: dial, Protocol: 2, ContextTimeoutEnabled: true})
	defer c.Close()
	settings, err := c.ConfigGet(ctx, rediskey.ConfigName).Result()
	if err != nil {
		return nil, err
	}
	return rediskey.ParseDatabases(strings.Fields(settings[rediskey.ConfigName]))
}
