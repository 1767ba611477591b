package main

import (
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
)

func TestRedisReplaysARequestIDOfTheSameKey(t *testing.T) {
	c := redis.NewClient(&redis.Options{Addr: servers.StartRedis(t).Addr})
	defer c.Close()
	got := make([]uint64, 4)
	err := redisReplicated{async: true}.incrementWithIDs(t.Context(), c, []string{"a", "a", "a", "b"}, []any{"x", "y", "x", "y"}, got)
	if want := []uint64{1, 2, 1, 1}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}
