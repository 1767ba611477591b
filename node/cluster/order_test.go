package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// The batches start while the keys' owner is dead, so the surviving node forwards and retries them
// until it takes the keys over.
func TestRepeatedKeyIsNumberedInOrderThroughFailover(t *testing.T) {
	testenv.Slow(t)
	const repeats = 20
	c := start(t, Options{Redis: "127.0.0.1:0", HTTP: "127.0.0.1:0"})
	ctx, at, sdk := within(t, time.Minute), c.Endpoints(), dial(t, c)
	redis := goredis.NewClient(&goredis.Options{Addr: at.Redis, MaxRetries: -1, ReadTimeout: time.Minute})
	defer redis.Close()
	grpc, err := rpc.Dialer{}.Seq(at.RPC)
	must(t, err)
	defer grpc.Close()
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

	// Each function returns one number per item, or 0 for an item that failed.
	protocols := map[string]func(uid uint64) []int64{
		"redis": func(uid uint64) (numbers []int64) {
			pipe := redis.Pipeline()
			for range repeats {
				pipe.Incr(ctx, fmt.Sprint(uid))
			}
			replies, _ := pipe.Exec(ctx)
			for _, reply := range replies {
				numbers = append(numbers, reply.(*goredis.IntCmd).Val())
			}
			return numbers
		},
		"sdk": func(uid uint64) (numbers []int64) {
			results, _ := sdk.AllocMany(ctx, slices.Repeat([]client.Request{{Key: client.UID(uid), N: 1}}, repeats))
			for _, r := range results {
				numbers = append(numbers, r.First)
			}
			return numbers
		},
		"grpc": func(uid uint64) (numbers []int64) {
			reply, _ := grpc.Alloc(ctx, &seqpb.AllocRequest{Uids: slices.Repeat([]uint64{uid}, repeats)})
			for _, first := range reply.GetFirst() {
				numbers = append(numbers, int64(first))
			}
			return numbers
		},
		"http": func(uid uint64) (numbers []int64) {
			keys, _ := json.Marshal(slices.Repeat([]string{fmt.Sprint(uid)}, repeats))
			response, err := web.Post("http://"+at.HTTP+"/v1/alloc", "application/json", strings.NewReader(`{"keys":`+string(keys)+`}`))
			if err != nil {
				return nil
			}
			defer response.Body.Close()
			var reply struct{ Results []struct{ First json.Number } }
			_ = json.NewDecoder(response.Body).Decode(&reply)
			for _, r := range reply.Results {
				first, _ := cmp.Or(r.First, "0").Int64()
				numbers = append(numbers, first)
			}
			return numbers
		},
	}

	victim := c.allocs[1]
	var uids []uint64
	for uid := uint64(0); len(uids) < len(protocols); uid += 25 << 8 {
		route, err := sdk.Route(ctx, client.UID(uid))
		must(t, err)
		if route.Owner == victim.id {
			uids = append(uids, uid)
		}
	}
	victim.kill()
	var wg sync.WaitGroup
	for name, allocate := range protocols {
		uid := uids[0]
		uids = uids[1:]
		wg.Go(func() {
			for ctx.Err() == nil {
				numbers := slices.DeleteFunc(allocate(uid), func(n int64) bool { return n == 0 })
				if !slices.IsSorted(numbers) {
					t.Errorf("%s: %v", name, numbers)
				}
				if len(numbers) == repeats {
					return
				}
			}
			t.Errorf("%s: no batch succeeded", name)
		})
	}
	wg.Wait()
}
