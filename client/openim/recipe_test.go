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
	"github.com/seqsvr/seqsvr/client/openim/internal/numbers"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
)

func TestOpenIMExampleInDocsMatchesTestedCode(t *testing.T) {
	page, pageErr := os.ReadFile("README.md")
	source, err := os.ReadFile("internal/numbers/numbers.go")
	_, recipe, _ := strings.Cut(string(page), "```go\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	recipe = strings.Replace(recipe, "\t\"github.com/openimsdk/open-im-server/v3/pkg/common/storage/database\"\n", "", 1)
	tested := strings.Replace(string(source), "\t\"github.com/seqsvr/seqsvr/client/openim/internal/database\"\n", "", 1)
	if recipe == "" || recipe != tested {
		t.Errorf("README.md has other code than internal/numbers (%v)", errors.Join(pageErr, err))
	}
}

func TestOpenIMExampleReportsTimeOfLastMessage(t *testing.T) {
	ctx, server, cluster := t.Context(), servers.StartRedis(t), clienttest.Listen(t, 1)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr})
	defer rdb.Close()
	t.Setenv("SEQ_SERVER", cluster.Addrs()[0])
	n, err := numbers.New(ctx, rdb, mongo{})
	if err != nil {
		t.Fatal(err)
	}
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

	// Redis refuses writes for a while, as it does during a failover.
	if err := rdb.ConfigSet(ctx, "min-replicas-to-write", "1").Err(); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(100*time.Millisecond, func() { rdb.ConfigSet(ctx, "min-replicas-to-write", "0") })
	expect(t, "Malloc while Redis refuses", 0)(n.Malloc(ctx, "new", 1))

	server.Kill()
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	if got, err := n.GetMaxSeqWithTime(ctx, "active"); err == nil {
		t.Errorf("without Redis: got %v", got)
	}
	if _, err := n.Malloc(ctx, "active", 1); err == nil {
		t.Error("Malloc succeeded without Redis")
	}
	expect(t, "no number was wasted", 3)(n.GetMaxSeq(t.Context(), "active"))
}
