// Package numbers replaces OpenIM's sequence cache with seqsvr.
package numbers

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/openim"
	"github.com/seqsvr/seqsvr/client/openim/internal/database"
)

// Numbers takes the numbers from seqsvr, and keeps their times in Redis.
type Numbers struct {
	*openim.Sequences
	rdb redis.UniversalClient
}

// New connects to the cluster that the environment names.
func New(ctx context.Context, rdb redis.UniversalClient, cache openim.MinSeqs) (Numbers, error) {
	c, err := client.DialEnv(ctx)
	if err != nil {
		return Numbers{}, err
	}
	sequences, err := openim.New(c, "openim", cache)
	return Numbers{sequences, rdb}, err
}

// Malloc first waits until Redis has the time, because OpenIM drops the messages after any error.
func (n Numbers) Malloc(ctx context.Context, id string, size int64) (int64, error) {
	for size > 0 {
		err := n.rdb.Set(ctx, "SEQ_TIME:"+id, time.Now().UnixMilli(), 365*24*time.Hour).Err()
		if err == nil {
			break
		}
		select {
		case <-ctx.Done():
			return 0, err
		case <-time.After(250 * time.Millisecond):
		}
	}
	return n.Sequences.Malloc(ctx, id, size)
}

func (n Numbers) GetMaxSeqsWithTime(ctx context.Context, ids []string) (map[string]database.SeqTime, error) {
	seqs, err := n.GetMaxSeqs(ctx, ids)
	if err != nil {
		return nil, err
	}
	pipe, times := n.rdb.Pipeline(), map[string][]*redis.StringCmd{}
	for id := range seqs { // OpenIM's own entry has the time from before the switch
		times[id] = []*redis.StringCmd{pipe.Get(ctx, "SEQ_TIME:"+id), pipe.HGet(ctx, "MALLOC_SEQ:"+id, "TIME")}
	}
	_, _ = pipe.Exec(ctx) // each command has its own error
	out := map[string]database.SeqTime{}
	for id, seq := range seqs {
		for _, reply := range times[id] {
			ms, err := reply.Int64()
			if err != nil && !errors.Is(err, redis.Nil) {
				return nil, err
			}
			out[id] = database.SeqTime{Seq: seq, Time: max(ms, out[id].Time)}
		}
	}
	return out, nil
}

func (n Numbers) GetMaxSeqWithTime(ctx context.Context, id string) (database.SeqTime, error) {
	all, err := n.GetMaxSeqsWithTime(ctx, []string{id})
	return all[id], err
}

func (n Numbers) GetCacheMaxSeqWithTime(ctx context.Context, ids []string) (map[string]database.SeqTime, error) {
	return n.GetMaxSeqsWithTime(ctx, ids)
}
