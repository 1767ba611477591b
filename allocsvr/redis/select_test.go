package redis

import (
	"testing"

	goredis "github.com/redis/go-redis/v9"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestCountingAfterARefusedSelectIsLogged(t *testing.T) {
	for _, tc := range []struct {
		commands [][]any
		want     int
	}{
		{[][]any{{"SELECT", 9}, {"INCR", "k"}, {"SELECT", 9}, {"INCR", "k"}}, 1},
		{[][]any{{"SELECT", "x"}, {"HINCRBY", "k", "f", 1}}, 1},
		{[][]any{{"SELECT", 9}, {"PING"}}, 0},
		{[][]any{{"SELECT", 9}, {"SELECT", 0}, {"INCR", "k"}}, 0},
	} {
		core, logs := observer.New(zap.WarnLevel)
		s, _ := start(t, Config{Logger: zap.New(core)})
		c := newClient(t, s, goredis.Options{PoolSize: 1})
		for _, command := range tc.commands {
			if err := c.Do(t.Context(), command...).Err(); err != nil && command[0] != "SELECT" {
				t.Fatal(err)
			}
		}
		if got := logs.FilterMessageSnippet("SELECT was refused").Len(); got != tc.want {
			t.Errorf("%v: %d warnings, want %d", tc.commands, got, tc.want)
		}
	}
}
