package bench

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/go-redis/v9/maintnotifications"
)

type redisTarget struct {
	ks  *keyset
	rdb *redis.Client
	// auto combines concurrent calls into Redis pipelines. It is set only in "coalesced" mode.
	auto *redis.AutoPipeliner
}

func openRedis(ctx context.Context, c *config) (target, error) {
	redis.SetLogger(&logging.VoidLogger{}) // errors are returned to the caller, so they need no logging
	r := &redisTarget{ks: newKeyset(c)}
	r.rdb = redis.NewClient(&redis.Options{
		Addr: c.servers[0], DB: c.db, Password: c.token, TLSConfig: c.tls, PoolSize: max(c.callers, redisWorkers),
		DialTimeout: c.timeout, ReadTimeout: c.timeout, WriteTimeout: c.timeout,
		// Disable retries: an INCR that runs twice would look like a skipped number.
		MaxRetries:               -1,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	err := r.rdb.Ping(ctx).Err()
	if err != nil {
		err = fmt.Errorf("no Redis server answered at %s: %s: start one, or pass --server", c.servers[0], oneLine(err))
	} else if c.mode == modeCoalesced {
		if r.auto, err = r.rdb.AutoPipeline(); err != nil {
			err = fmt.Errorf("automatic pipelining: %w: use another --mode", err)
		}
	}
	if err != nil {
		r.rdb.Close()
		return nil, err
	}
	return r, nil
}

func (r *redisTarget) keys() *keyset  { return r.ks }
func (r *redisTarget) caller() caller { return r }
func (r *redisTarget) bulk() caller   { return r }

func (r *redisTarget) current(ctx context.Context, keys []int, into []uint64) error {
	texts := r.ks.texts(keys)
	values, err := r.rdb.MGet(ctx, texts...).Result()
	if err != nil {
		return err
	}
	if len(values) != len(keys) {
		return errShortReply
	}
	for i, v := range values {
		if into[i] = 0; v == nil {
			continue
		}
		if into[i], err = strconv.ParseUint(fmt.Sprint(v), 10, 64); err != nil {
			return fmt.Errorf("key %s has %q, which is not a counter: choose other keys with --first-key, or another --db", texts[i], v)
		}
	}
	return nil
}

func (r *redisTarget) close() error {
	if r.auto != nil {
		return errors.Join(r.auto.Close(), r.rdb.Close())
	}
	return r.rdb.Close()
}

func (r *redisTarget) alloc(keys []int, into []number) {
	ctx := context.Background()
	if len(keys) == 1 {
		text := r.ks.text(keys[0])
		if r.auto != nil {
			into[0] = incremented(r.auto.Incr(ctx, text))
		} else {
			into[0] = incremented(r.rdb.Incr(ctx, text))
		}
		return
	}
	p := r.rdb.Pipeline()
	cmds := make([]*redis.IntCmd, len(keys))
	for i, k := range keys {
		cmds[i] = p.Incr(ctx, r.ks.text(k))
	}
	_, _ = p.Exec(ctx) // errors are read from the individual commands below
	for i, c := range cmds {
		into[i] = incremented(c)
	}
}

// incremented converts the result of an INCR. It treats every failure as possibly executed, because
// the server may have forwarded the command and lost the reply.
func incremented(c *redis.IntCmd) number {
	v, err := c.Result()
	if err != nil {
		return number{err: err, unknown: true}
	}
	return number{seq: uint64(v)}
}
