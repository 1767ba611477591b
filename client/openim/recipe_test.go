package openim_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/openim"
	"github.com/seqsvr/seqsvr/client/openim/internal/database"
	"github.com/seqsvr/seqsvr/internal/testkit/redistest"
)

type numbers struct {
	*openim.Sequences
	rdb redis.UniversalClient
}

// Malloc records the time first, so that a Redis failure wastes no number.
func (n numbers) Malloc(ctx context.Context, id string, size int64) (int64, error) {
	if size > 0 {
		if err := n.rdb.Set(ctx, "SEQ_TIME:"+id, time.Now().UnixMilli(), 365*24*time.Hour).Err(); err != nil {
			return 0, err
		}
	}
	return n.Sequences.Malloc(ctx, id, size)
}

func (n numbers) GetMaxSeqsWithTime(ctx context.Context, ids []string) (map[string]database.SeqTime, error) {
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

func (n numbers) GetMaxSeqWithTime(ctx context.Context, id string) (database.SeqTime, error) {
	all, err := n.GetMaxSeqsWithTime(ctx, []string{id})
	return all[id], err
}

func (n numbers) GetCacheMaxSeqWithTime(ctx context.Context, ids []string) (map[string]database.SeqTime, error) {
	return n.GetMaxSeqsWithTime(ctx, ids)
}

func TestOpenIMExampleInDocsMatchesTestedCode(t *testing.T) {
	page, pageErr := os.ReadFile("../../docs/use/openim.md")
	source, err := os.ReadFile("recipe_test.go")
	_, recipe, found := strings.Cut(string(page), "```go\n")
	if recipe, _, _ = strings.Cut(recipe, "```"); !found || !strings.Contains(string(source), recipe) {
		t.Errorf("docs/use/openim.md has other code than this file (%v)", errors.Join(pageErr, err))
	}
}

func TestOpenIMExampleReportsTimeOfLastMessage(t *testing.T) {
	ctx, server := t.Context(), redistest.Start(t)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr})
	defer rdb.Close()
	n := numbers{openim.New(clienttest.Start(t, 1).Client(t), "conv", mongo{}), rdb}
	for _, id := range []string{"quiet", "active"} {
		if err := rdb.HSet(ctx, "MALLOC_SEQ:"+id, "TIME", 1234).Err(); err != nil {
			t.Fatal(err)
		}
	}
	start := time.Now().UnixMilli()
	expect(t, "Malloc", 0)(n.Malloc(ctx, "active", 3))
	expect(t, "a read", 0)(n.Malloc(ctx, "quiet", 0))
	got, err := n.GetCacheMaxSeqWithTime(ctx, []string{"new", "active", "quiet"})
	if err != nil || len(got) != 3 || got["new"].Time != 0 || got["quiet"].Time != 1234 || got["active"].Seq != 3 || got["active"].Time < start {
		t.Errorf("got %v, %v", got, err)
	}

	server.Kill()
	if got, err := n.GetMaxSeqWithTime(ctx, "active"); err == nil {
		t.Errorf("without Redis: got %v", got)
	}
	if _, err := n.Malloc(ctx, "active", 1); err == nil {
		t.Error("Malloc succeeded without Redis")
	}
	expect(t, "no number was wasted", 3)(n.GetMaxSeq(ctx, "active"))
}
