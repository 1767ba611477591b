package counters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// This file reads counters from a Redis server, a Redis Cluster or a Sentinel group.
//
// It reads only from primaries, never writes, and reports every matching key that it cannot use.

func init() { redis.SetLogger(&logging.VoidLogger{}) } // errors are returned, so go-redis need not log them

// RedisSource is a Redis deployment.
type RedisSource struct {
	// Options holds the address of any one Redis node, the database number and the credentials.
	Options                          redis.Options
	SentinelMaster, SentinelPassword string
}

// newClient returns a client with optional Redis features disabled, so that it sends only basic
// commands.
func newClient(o redis.Options) *redis.Client {
	o.Protocol, o.DisableIdentity, o.ContextTimeoutEnabled, o.DialerRetries = 2, true, true, 1
	o.MaxRetries = -1 // no retries: they would hide the original connection error
	o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	return redis.NewClient(&o)
}

func (s RedisSource) dial(addr string, db int) *redis.Client {
	o := s.Options
	o.Addr, o.DB = addr, db
	if host, _, _ := net.SplitHostPort(addr); o.TLSConfig != nil && net.ParseIP(host) == nil {
		o.TLSConfig = o.TLSConfig.Clone()
		o.TLSConfig.ServerName = host
	}
	return newClient(o)
}

// info returns the fields of INFO or, where an ACL forbids it, the mode and role from HELLO.
func (s RedisSource) info(ctx context.Context, addr string) (map[string]string, error) {
	c := s.dial(addr, 0)
	defer c.Close()
	fields := map[string]string{}
	text, err := c.Info(ctx).Result()
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	if errors.As(err, new(redis.Error)) {
		hello, _ := c.Do(ctx, "HELLO", 2).Slice()
		for i := 0; i+1 < len(hello); i += 2 {
			fields[fmt.Sprint(hello[i])], err = fmt.Sprint(hello[i+1]), nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot query the Redis server at %s: %w: check --redis, --user, REDIS_PASSWORD and the TLS flags", addr, err)
	}
	fields["mode"] = cmp.Or(fields["redis_mode"], fields["server_mode"], fields["mode"])
	return fields, nil
}

// topology lists the servers that hold the data. A scan is complete only if the topology is the
// same before and after it.
type topology struct {
	description string
	primaries   []string
	// slots lists the slot ranges of a cluster with their owners.
	slots []string
}

func (s RedisSource) discover(ctx context.Context) (topology, error) {
	if s.SentinelMaster != "" {
		return s.askSentinel(ctx)
	}
	addr := s.Options.Addr
	info, err := s.info(ctx, addr)
	switch {
	case err != nil:
		return topology{}, err
	case info["mode"] == "sentinel":
		return s.askSentinel(ctx)
	case info["mode"] == "cluster":
		return s.askCluster(ctx)
	case !isReplica(info):
		return topology{description: "Redis at " + addr, primaries: []string{addr}}, nil
	case info["master_link_status"] != "up":
		return topology{}, fmt.Errorf("%s is a replica that may be stale (master_link_status: %s): import from the primary", addr, cmp.Or(info["master_link_status"], "unknown"))
	}
	// Even a connected replica can lag, so read from its primary.
	primary := net.JoinHostPort(info["master_host"], info["master_port"])
	if other, err := s.info(ctx, primary); err != nil || other["master_replid"] != info["master_replid"] {
		return topology{}, fmt.Errorf("%s is a replica that may be stale, and its primary is not reachable at %s: import from the primary", addr, primary)
	}
	return topology{description: fmt.Sprintf("Redis at %s, the primary of %s", primary, addr), primaries: []string{primary}}, nil
}

func isReplica(info map[string]string) bool {
	return info["role"] == "slave" || info["role"] == "replica"
}

func (s RedisSource) askSentinel(ctx context.Context) (topology, error) {
	masters, err := s.sentinelMasters(ctx, "", s.SentinelPassword)
	if redis.IsAuthError(err) && s.SentinelPassword == "" {
		masters, err = s.sentinelMasters(ctx, s.Options.Username, s.Options.Password)
	}
	if err != nil {
		return topology{}, fmt.Errorf("cannot query the Sentinel at %s: %w: check --redis and REDIS_SENTINEL_PASSWORD", s.Options.Addr, err)
	}
	name, names := s.SentinelMaster, slices.Sorted(maps.Keys(masters))
	if name == "" && len(names) == 1 {
		name = names[0]
	}
	master := masters[name]
	if master == nil {
		return topology{}, fmt.Errorf("the Sentinel at %s monitors %q: choose one with --sentinel-master", s.Options.Addr, names)
	}
	if flags := master["flags"]; strings.Contains(flags, "down") || strings.Contains(flags, "failover") {
		return topology{}, fmt.Errorf("the Sentinel reports %q as %s: retry after the failover", name, flags)
	}
	addr := net.JoinHostPort(master["ip"], master["port"])
	return topology{description: fmt.Sprintf("Redis at %s, the primary of Sentinel group %q", addr, name), primaries: []string{addr}}, nil
}

func (s RedisSource) sentinelMasters(ctx context.Context, user, password string) (map[string]map[string]string, error) {
	s.Options.Username, s.Options.Password = user, password
	c := s.dial(s.Options.Addr, 0)
	defer c.Close()
	cmd := redis.NewMapStringStringSliceCmd(ctx, "SENTINEL", "MASTERS")
	err := c.Process(ctx, cmd)
	masters := map[string]map[string]string{}
	for _, m := range cmd.Val() {
		masters[m["name"]] = m
	}
	return masters, err
}

const clusterSlots = 16384

func (s RedisSource) askCluster(ctx context.Context) (t topology, err error) {
	if s.Options.DB != 0 {
		return t, errors.New("a Redis Cluster has only database 0")
	}
	c := s.dial(s.Options.Addr, 0)
	defer c.Close()
	ranges, err := c.ClusterSlots(ctx).Result() //nolint:staticcheck // CLUSTER SHARDS needs Redis 7
	if err != nil {
		return t, fmt.Errorf("CLUSTER SLOTS at %s: %w", s.Options.Addr, err)
	}
	covered := 0
	seedHost, _, _ := net.SplitHostPort(s.Options.Addr)
	for _, r := range ranges {
		if len(r.Nodes) == 0 {
			continue
		}
		host, port, _ := net.SplitHostPort(r.Nodes[0].Addr)
		addr := net.JoinHostPort(cmp.Or(host, seedHost), port)
		t.primaries, t.slots = append(t.primaries, addr), append(t.slots, fmt.Sprint(r.Start, r.End, r.Nodes[0].ID))
		covered += r.End - r.Start + 1
	}
	if covered != clusterSlots {
		return t, fmt.Errorf("the Redis Cluster serves only %d of %d slots: repair it first", covered, clusterSlots)
	}
	slices.Sort(t.slots)
	slices.Sort(t.primaries)
	t.primaries = slices.Compact(t.primaries)
	t.description = fmt.Sprintf("Redis Cluster with %d primaries", len(t.primaries))
	for _, addr := range t.primaries {
		if err := s.checkNotResharding(ctx, addr); err != nil {
			return t, err
		}
	}
	return t, nil
}

// checkNotResharding fails during a slot migration, because a key could move to a node that was
// already scanned.
func (s RedisSource) checkNotResharding(ctx context.Context, addr string) error {
	c := s.dial(addr, 0)
	defer c.Close()
	nodes, err := c.ClusterNodes(ctx).Result()
	if err != nil {
		return fmt.Errorf("cannot query the Redis Cluster node %s: %w", addr, err)
	}
	if strings.Contains(nodes, "->-") || strings.Contains(nodes, "-<-") {
		return fmt.Errorf("the Redis Cluster node %s is migrating slots: retry after the resharding", addr)
	}
	return nil
}
