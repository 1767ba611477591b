package cutover

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/seqsvr/seqsvr/internal/access"
)

// CheckServer returns an error if a cutover cannot work on the Redis server. It changes nothing.
func (m *Marks) CheckServer(ctx context.Context) error {
	keys := []string{access.CutoverKey(""), access.CutoverKey(":probe")}
	err := probeScript.Eval(ctx, m.c, keys).Err()
	if err == nil {
		err = probeScript.EvalSha(ctx, m.c, keys).Err()
	}
	switch {
	case err == nil:
		return nil
	case errorContains(err, "CROSSSLOT", "CLUSTERDOWN", "MOVED", "cluster mode"):
		return m.failed(errors.New("it is part of a Redis Cluster, and a cutover needs a single server: pause the writers and use seqctl import"), false)
	case errorContains(err, "READONLY", "LOADING"):
		return m.failed(err, false)
	}
	return fmt.Errorf("%w: check --redis, --db, --user and REDIS_PASSWORD; it needs Redis 6 or later, and permission for scripts and for the keys %s",
		m.failed(err, false), access.CutoverKey("*"))
}

// KnowsCutover reports whether Redis holds any state for this cutover, even outdated state.
func (m *Marks) KnowsCutover(ctx context.Context) (bool, error) {
	state, err := m.c.HGetAll(ctx, access.CutoverKey("")).Result()
	if err != nil {
		return false, m.failed(err, false)
	}
	return state["id"] == m.at.ID, nil
}

// Inspect calls visit for every matching key, without changing anything. unusable is the reason why
// the key cannot be a counter, or nil.
func (m *Marks) Inspect(ctx context.Context, visit func(key string, expires bool, unusable error)) error {
	db, err := m.Database(ctx)
	if err != nil {
		return err
	}
	return m.scan(ctx, func(keys []string) error {
		found, err := inspectScript.Run(ctx, m.c, keys).StringSlice()
		if err != nil || len(found) != len(keys) {
			return m.failed(err, false)
		}
		for i, key := range keys {
			_, unusable := db.Key([]byte(key))
			if found[i] != "" && found[i] != "expires" {
				unusable = errors.New(strings.TrimPrefix(found[i], "ERR "))
			}
			visit(key, found[i] == "expires", unusable)
		}
		return nil
	})
}

// Dangers lists the Redis settings that can cause counters to be lost, each with its remedy.
func (m *Marks) Dangers(ctx context.Context) (dangers []string) {
	switch m.setting(ctx, "appendonly") {
	case "yes":
	case "":
		dangers = append(dangers, "its settings cannot be read: it must have maxmemory-policy noeviction and appendonly yes")
	default:
		dangers = append(dangers, "a crash loses recent writes: run CONFIG SET appendonly yes and CONFIG REWRITE")
	}
	if policy := m.setting(ctx, "maxmemory-policy"); policy != "" && policy != "noeviction" && m.setting(ctx, "maxmemory") != "0" {
		dangers = append(dangers, "it evicts keys when memory is short: run CONFIG SET maxmemory-policy noeviction and CONFIG REWRITE")
	}
	return dangers
}

// setting returns the value of a Redis configuration parameter, or "" if it cannot be read.
func (m *Marks) setting(ctx context.Context, name string) string {
	all, _ := m.c.ConfigGet(ctx, name).Result()
	return all[name]
}
