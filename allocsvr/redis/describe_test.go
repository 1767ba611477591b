package redis

import (
	"reflect"
	"testing"

	goredis "github.com/redis/go-redis/v9"
)

func TestCommandEntriesHaveFieldsAndKeyPositionsOfRedis7(t *testing.T) {
	theirs := goredis.NewClient(&goredis.Options{Network: "unix", Addr: redisServer(t), Protocol: 2})
	defer theirs.Close()
	s, _ := start(t, Config{})
	ours := newClient(t, s, goredis.Options{Protocol: 2})
	entry := func(c *goredis.Client, name string) []any {
		entries, err := c.Do(t.Context(), "COMMAND", "INFO", name).Slice()
		if err != nil {
			t.Fatal(err)
		}
		return entries[0].([]any)
	}
	// A key specification ends with begin_search, find_keys and their values.
	positions := func(entry []any) []any {
		spec := entry[8].([]any)[0].([]any)
		return append(entry[3:6:6], spec[len(spec)-4:]...)
	}
	for name, cmd := range commands {
		got := entry(ours, name)
		if len(got) != 10 {
			t.Fatalf("%s has %d fields", name, len(got))
		}
		if cmd.kind&(keyed|keys) == 0 {
			continue
		}
		if want := entry(theirs, name); !reflect.DeepEqual(positions(got), positions(want)) {
			t.Errorf("%s: %v, Redis has %v", name, got, want)
		}
	}
}

func TestClientParsesAllCommandEntries(t *testing.T) {
	s, _ := start(t, Config{})
	for _, protocol := range []int{2, 3} {
		all, err := newClient(t, s, goredis.Options{Protocol: protocol}).Command(t.Context()).Result()
		if err != nil || len(all) != len(commands) {
			t.Fatalf("RESP%d: %d commands, %v", protocol, len(all), err)
		}
		if got := all["incr"].ACLFlags; len(got) != 1 || got[0] != "@write" {
			t.Errorf("RESP%d: the categories of INCR are %q", protocol, got)
		}
	}
}
