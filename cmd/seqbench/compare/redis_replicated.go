package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

const sentinelConfig = `bind %[1]s
port %[2]s
sentinel monitor counters %[1]s %[3]s 2
`

const redisFillBatch = 5000

// redisReplicated is a primary, two replicas and three Sentinels.
type redisReplicated struct {
	box *sandbox
	// With async, the servers write no log, and clients do not wait for a replica.
	async bool
	// tls is set for a fleet, which kills nothing and so has no Sentinels.
	tls *tls.Config
}

func startRedisReplicated(ctx context.Context, box *sandbox) (deployment, error) {
	return redisReplicated{box: box}.start(ctx)
}

func startRedisAsync(ctx context.Context, box *sandbox) (deployment, error) {
	return redisReplicated{box: box, async: true}.start(ctx)
}

func (r redisReplicated) start(ctx context.Context) (deployment, error) {
	box := r.box
	if box.runsFleet() {
		files, err := box.makeCertificates()
		if err != nil {
			return nil, err
		}
		if r.tls, err = files.Config(); err != nil {
			return nil, err
		}
	}
	primary := dialRedis(box, 0, time.Second)
	for i := range replicas {
		// With a limit on its buffer, a replica that lags in a prefill would be dropped and copied anew.
		settings := []string{"--repl-diskless-sync-delay", "0", "--client-output-buffer-limit", "replica 0 0 0"}
		if !r.async {
			settings = append(settings, redisSynced...)
		}
		source := box.port(0)
		if r.tls != nil {
			settings, source = append(settings, redisTLSSettings(box, i)...), box.port(redisTLSPort)
		}
		if i > 0 {
			settings = append(settings, "--replicaof", loopback, source)
		}
		if err := spawnRedis(box, i, settings...); err != nil {
			return nil, err
		}
		if err := awaitInfo(ctx, box, primary, "replication", "state=online", i); err != nil {
			return nil, err
		}
	}
	for i, node := range eachNode(nodeName) {
		if !r.async {
			// A replica rewrites its AOF after the initial sync, and does not fsync until that is done.
			c := dialRedis(box, i, time.Second)
			if err := awaitInfo(ctx, box, c, "persistence", "aof_enabled:1\r\naof_rewrite_in_progress:0", 1); err != nil {
				return nil, err
			}
		}
		if r.tls != nil {
			continue
		}
		name := "sentinel-" + node
		config := box.file(name + ".conf")
		text := fmt.Sprintf(sentinelConfig, loopback, box.port(replicas+i), box.port(0))
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			return nil, err
		}
		if err := box.spawn(name, "redis-server", config, "--sentinel"); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func awaitInfo(ctx context.Context, box *sandbox, c *redis.Client, section, text string, count int) error {
	return box.await(ctx, "Redis "+section, func() error {
		info, err := c.Info(ctx, section).Result()
		if err == nil && strings.Count(info, text) != count {
			return fmt.Errorf("want %q %d times in %q", text, count, info)
		}
		return err
	})
}

func (r redisReplicated) victim(ctx context.Context) (*process, error) {
	want := fmt.Sprintf("status=ok,address=%s,slaves=%d,sentinels=%d", r.box.addr(0), replicas-1, replicas)
	for i := range replicas {
		sentinel := dialRedis(r.box, replicas+i, time.Second)
		if err := awaitInfo(ctx, r.box, sentinel, "sentinel", want, 1); err != nil {
			return nil, err
		}
		// A Sentinel reconnects once per ping period, by default a second. With a shorter timeout than
		// that, it would take each new primary for dead, and fail over again and again. The period must not
		// be much shorter either: only a replica that has reported within five periods is promoted.
		if err := sentinel.Do(ctx, "SENTINEL", "DEBUG", "ping-period", failureTimeout.Milliseconds()/2).Err(); err != nil {
			return nil, fmt.Errorf("kills need Redis 7 or later: %w", err)
		}
		// The short timeout applies only now. During a fill, it would take a fork or a slow sync for a failure.
		if err := sentinel.Do(ctx, "SENTINEL", "SET", "counters", "down-after-milliseconds", failureTimeout.Milliseconds(), "failover-timeout", 3000).Err(); err != nil {
			return nil, err
		}
	}
	return r.box.process(nodeName(0))
}

func (r redisReplicated) dialPrimary(timeout time.Duration) *redis.Client {
	if r.tls != nil {
		return dialRedisTLS(r.box, redisTLSPort, 2*timeout, r.tls)
	}
	c := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "counters", SentinelAddrs: eachNode(func(i int) string { return r.box.addr(replicas + i) }),
		ReadTimeout: 2 * timeout, PoolSize: maxCallers, MaxRetries: -1,
		DialerRetryTimeout: retryPause, // The default would add up to 100 ms to an outage.
	})
	r.box.onClose(func() { c.Close() })
	return c
}

func (r redisReplicated) connect(ctx context.Context, timeout time.Duration) (bench.Driver, error) {
	c := r.dialPrimary(timeout)
	return coalesceOverlapping(r.box, func(names []string, numbers []uint64) error {
		return r.increment(ctx, c, timeout, names, numbers)
	}), nil
}

func (r redisReplicated) prefill(ctx context.Context, n int) error {
	c := dialRedis(r.box, 0, 2*callTimeout)
	return fillInBatches(ctx, n, redisFillBatch, steadyName, func(names []string) error {
		return r.increment(ctx, c, callTimeout, names, make([]uint64, len(names)))
	})
}

func (r redisReplicated) increment(ctx context.Context, c *redis.Client, timeout time.Duration, names []string, numbers []uint64) error {
	p := c.Pipeline()
	queueIncrements(ctx, p, names)
	replicated := r.queueWait(ctx, p, timeout)
	if err := execIncrements(ctx, p, numbers); err != nil {
		return err
	}
	return replicated()
}

// queueWait adds a WAIT to a pipeline, unless replication is asynchronous. Call check after the pipeline has run.
func (r redisReplicated) queueWait(ctx context.Context, p redis.Pipeliner, timeout time.Duration) (check func() error) {
	if r.async {
		return func() error { return nil }
	}
	wait := p.Do(ctx, "WAIT", 1, timeout.Milliseconds()) // The primary plus one replica form a majority.
	return func() error {
		acknowledged, err := wait.Int()
		if err == nil && acknowledged == 0 {
			return errors.New("no replica acknowledged the write")
		}
		return err
	}
}
