package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// RedisMap stores the given entries. Without any, it stores what the nodes' settings add.
func (svc *Service) RedisMap(ctx context.Context, q *seqpb.RedisMapRequest) (rep *seqpb.UserChangeReply, err error) {
	rep = &seqpb.UserChangeReply{}
	var before, after string
	defer func() {
		svc.refused(&rep.Refusal, &err)
		if len(q.Entries) > 0 {
			svc.note(ctx, "map Redis databases", strings.Join(q.Entries, " "), "", rep.Refusal, err)
		} else if after != before && rep.Refusal == nil && err == nil {
			svc.note(ctx, "map Redis databases", after, "taken from the nodes' redis_databases", nil, nil)
		}
	}()
	if err := svc.requireDirectoryLeader(); err != nil {
		return rep, err
	}
	entries, err := rediskey.ParseDatabases(q.Entries)
	if err != nil {
		return rep, status.Invalidf("%v", err)
	}
	var isFirst bool
	if err := svc.examine(func(m *state.Meta) error {
		isFirst = m.Users.RedisDatabases == nil
		return checkMayMap(m)
	}); err != nil {
		return rep, err
	}
	// The nodes follow their own settings until the first mapping is stored, so that mapping must include them.
	var settings map[string]rediskey.Databases
	if isFirst || len(entries) == 0 {
		if settings, err = svc.redisSettings(ctx); err != nil {
			return rep, &status.Refused{Refusal: status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "%v", err)}
		}
	}
	return rep, svc.decideUsers(ctx, rep, func(m *state.Meta) (state.Command, error) {
		stored, err := rediskey.ParseStored(m.Users.RedisDatabases)
		if err := errors.Join(err, entries.Check(m.Spaces())); err != nil {
			return nil, err
		}
		merged := stored.Merge(settings, m.Spaces())
		maps.Copy(merged, entries)
		if before, after = stored.String(), merged.String(); stored != nil && after == before {
			return nil, nil
		}
		next, err := m.Users.WithRedisDatabases(after)
		return m.ChangeUsers(next), err
	})
}

func checkMayMap(m *state.Meta) error {
	if m.Closed != "" {
		return fmt.Errorf("set %s is closed, so its Redis databases may be outdated: open it first", m.Genesis.Set)
	}
	return nil
}

// redisSettings returns the redis_databases of the nodes of all Sets, or an error if one is unknown.
func (svc *Service) redisSettings(ctx context.Context) (map[string]rediskey.Databases, error) {
	var nodes []*seqpb.AllocStatus
	all := svc.allSets()
	for i, said := range notify.Parallel(all, func(set sets.SetInfo) *seqpb.SetStatus { return svc.leaderStatus(ctx, set) }) {
		if said == nil {
			return nil, fmt.Errorf("set %s does not answer, so the redis_databases of its nodes are unknown", all[i].Name)
		}
		nodes = append(nodes, said.Allocs...)
	}
	return rediskey.SettingsOf(nodes)
}
