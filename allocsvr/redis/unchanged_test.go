package redis

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
)

// chat simulates a chat backend that numbers its messages. It initializes missing counters from its
// database before incrementing them. It returns each room's numbers, sorted.
func chat(t *testing.T, addr string) map[string][]int64 {
	r := goredis.NewClient(&goredis.Options{Addr: addr}) // default client settings
	defer r.Close()
	inDatabase := map[string]int64{"im:seq:channel:7": 5000, "group:42": 1, "single:1001_1002": 0, "042": 77}
	next := func(ctx context.Context, room string) (int64, error) {
		if n, err := r.Exists(ctx, room).Result(); err != nil {
			return 0, err
		} else if most := inDatabase[room]; n == 0 && most > 0 {
			if err := r.SetNX(ctx, room, most, 0).Err(); err != nil {
				return 0, err
			}
		}
		return r.Incr(ctx, room).Result()
	}
	var mu sync.Mutex
	got := map[string][]int64{}
	var wg sync.WaitGroup
	for range 8 { // each goroutine simulates one backend process
		wg.Go(func() {
			for range 25 {
				for room := range inDatabase {
					n, err := next(t.Context(), room)
					if err != nil {
						t.Errorf("%s: %v", room, err)
						return
					}
					mu.Lock()
					got[room] = append(got[room], n)
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	for _, numbers := range got {
		slices.Sort(numbers)
	}
	return got
}

func TestUnmodifiedApplicationGetsSameNumbersAsFromRedis(t *testing.T) {
	want := chat(t, servers.StartRedis(t).Addr)
	s, _ := start(t, Config{})
	if got := chat(t, s.Addr().String()); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}
