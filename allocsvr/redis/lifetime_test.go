package redis

import (
	"testing"

	goredis "github.com/redis/go-redis/v9"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestFirstIgnoredLifetimeIsLogged(t *testing.T) {
	for _, tc := range []struct {
		command []any
		want    int
	}{
		{[]any{"SET", "k", 0, "EX", 1}, 1},
		{[]any{"SETEX", "k", 1, 0}, 1},
		{[]any{"EXPIRE", "k", 1}, 1},
		{[]any{"SET", "k", 0}, 0},
		{[]any{"PERSIST", "k"}, 0},
	} {
		core, logs := observer.New(zap.WarnLevel)
		s, _ := start(t, Config{Logger: zap.New(core)})
		c := newClient(t, s, goredis.Options{})
		for range 2 {
			if err := c.Do(t.Context(), tc.command...).Err(); err != nil {
				t.Fatal(err)
			}
		}
		if got := logs.FilterMessageSnippet("lifetime").Len(); got != tc.want {
			t.Errorf("%v: %d warnings, want %d", tc.command, got, tc.want)
		}
	}
}
