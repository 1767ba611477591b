package main

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

var redisSynced = []string{"--appendonly", "yes", "--appendfsync", "always"}

func init() { redis.SetLogger(&logging.VoidLogger{}) } // Errors are returned to the caller, so they need no logging.

type redisServer struct{ box *sandbox }

func startRedisUnsynced(_ context.Context, box *sandbox) (deployment, error) {
	return redisServer{box}, spawnRedis(box, 0)
}

func startRedisSynced(_ context.Context, box *sandbox) (deployment, error) {
	return redisServer{box}, spawnRedis(box, 0, redisSynced...)
}

func spawnRedis(box *sandbox, i int, settings ...string) error {
	args := []string{"--bind", loopback, "--port", box.port(i), "--dir", box.file(nodeName(i)), "--save", ""}
	return box.spawn(nodeName(i), "redis-server", append(args, settings...)...)
}

func dialRedis(box *sandbox, port int, timeout time.Duration) *redis.Client {
	return dialRedisTLS(box, port, timeout, nil)
}

func dialRedisTLS(box *sandbox, port int, timeout time.Duration, config *tls.Config) *redis.Client {
	c := redis.NewClient(&redis.Options{
		Addr: box.addr(port), TLSConfig: config, ReadTimeout: timeout, PoolSize: maxCallers,
		MaxRetries:               -1, // a retry could increment the counter twice
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	box.onClose(func() { c.Close() })
	return c
}

func (r redisServer) victim(context.Context) (*process, error) { return r.box.process(nodeName(0)) }

func (r redisServer) connect(ctx context.Context, timeout time.Duration) (bench.Driver, error) {
	c := dialRedis(r.box, 0, timeout)
	return coalesceOverlapping(r.box, func(names []string, numbers []uint64) error {
		p := c.Pipeline()
		queueIncrements(ctx, p, names)
		return execIncrements(ctx, p, numbers)
	}), nil
}

func queueIncrements(ctx context.Context, p redis.Pipeliner, names []string) {
	for _, name := range names {
		p.Incr(ctx, name)
	}
}

func execIncrements(ctx context.Context, p redis.Pipeliner, numbers []uint64) error {
	replies, err := p.Exec(ctx)
	if err != nil {
		return err
	}
	for i := range numbers {
		numbers[i] = uint64(replies[i].(*redis.IntCmd).Val())
	}
	return nil
}
