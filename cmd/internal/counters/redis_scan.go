package counters

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/allocsvr/redis/cutover"
	"github.com/seqsvr/seqsvr/internal/access"
)

// scanCount is how many keys or fields Redis examines for one reply.
const scanCount = 2000

// RedisSelection says which counters to read.
type RedisSelection struct {
	Pattern string
	// Hashes selects all hash fields in addition to string keys. HashField selects only the named
	// hash field, and no string keys.
	Hashes    bool
	HashField string
	// NoteOtherDatabase, if set, is told of each database that has keys and is not read.
	NoteOtherDatabase func(n int)
}

// Scan passes each selected counter to the callback at least once. Matching keys that cannot be
// used are passed with Row.Err set. Scan returns a description of what it read, and fails if no key
// matches.
func (s RedisSource) Scan(ctx context.Context, sel RedisSelection, visit func(Row) error) (string, error) {
	before, err := s.discover(ctx)
	if err != nil {
		return "", err
	}
	sc := scanner{RedisSelection: sel, visit: visit, skipped: map[string]int{}}
	var otherDBs []string
	for _, addr := range before.primaries {
		info, err := s.info(ctx, addr)
		if err != nil {
			return "", err
		}
		if isReplica(info) {
			return "", fmt.Errorf("%s is a replica that may be stale: import from the primary", addr)
		}
		for _, name := range slices.Sorted(maps.Keys(info)) {
			if n, ok := strings.CutPrefix(name, "db"); ok && strings.HasPrefix(info[name], "keys=") && n != strconv.Itoa(s.Options.DB) {
				otherDBs = append(otherDBs, "--db "+n)
				if number, err := strconv.Atoi(n); err == nil && sel.NoteOtherDatabase != nil {
					sel.NoteOtherDatabase(number)
				}
			}
		}
		c := s.dial(addr, s.Options.DB)
		err = cutover.Pinned(ctx, c, func(conn *redis.Conn) error {
			sc.client = conn
			return sc.scan(ctx)
		})
		if errors.Is(err, io.EOF) || errors.As(err, new(*net.OpError)) {
			err = fmt.Errorf("%w: the connection was lost, and a scan cannot continue on another: run the import again", err)
		}
		if err := errors.Join(err, c.Close()); err != nil {
			return "", fmt.Errorf("reading %s: %w", addr, err)
		}
	}
	after, err := s.discover(ctx)
	if err != nil {
		return "", err
	}
	if !slices.Equal(before.primaries, after.primaries) || !slices.Equal(before.slots, after.slots) {
		return "", errors.New("a Redis failover or resharding happened during the scan: run the import again")
	}
	text := fmt.Sprintf("%s, database %d: %d keys match %q", before.description, s.Options.DB, sc.matched, sel.Pattern)
	if otherDBs != nil {
		text += "; other databases have keys: " + strings.Join(otherDBs, ", ")
	}
	if sc.matched == 0 {
		return "", fmt.Errorf("%s: check --pattern and --db", text)
	}
	for _, reason := range slices.Sorted(maps.Keys(sc.skipped)) {
		text += fmt.Sprintf("\nskipped %d: %s", sc.skipped[reason], reason)
	}
	if sc.expiring > 0 {
		text += fmt.Sprintf("\nignored the lifetime of %d matching keys: counters never expire", sc.expiring)
	}
	if sc.lifetimesHidden {
		text += "\nRedis refuses PTTL, so keys may have lifetimes: counters never expire"
	}
	return text, nil
}

type scanner struct {
	RedisSelection
	client  *redis.Conn
	visit   func(Row) error
	matched int
	skipped map[string]int
	// expiring counts the matching keys that have a lifetime.
	expiring        int
	lifetimesHidden bool
}

func (s *scanner) scan(ctx context.Context) error {
	for cursor := uint64(0); ; {
		keys, next, err := s.client.Scan(ctx, cursor, s.Pattern, scanCount).Result()
		if err == nil {
			err = s.read(ctx, keys)
		}
		if cursor = next; err != nil || cursor == 0 {
			return err
		}
	}
}

// read pipelines single-key commands, because a cluster refuses MGET across slots.
func (s *scanner) read(ctx context.Context, keys []string) error {
	const longestValue = 40 // bytes to read per value; enough for any integer
	keys = slices.DeleteFunc(keys, func(key string) bool { return strings.HasPrefix(key, access.CutoverKey("")) })
	s.matched += len(keys)
	pipe := s.client.Pipeline()
	types := make([]*redis.StatusCmd, len(keys))
	for i, key := range keys {
		types[i] = pipe.Type(ctx, key)
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	values := make([]redis.Cmder, len(keys))
	for i, key := range keys {
		switch kind := types[i].Val(); {
		case kind == "string" && s.HashField == "":
			values[i] = pipe.GetRange(ctx, key, 0, longestValue)
		case kind == "hash" && s.HashField != "":
			values[i] = pipe.HGet(ctx, key, s.HashField)
		case kind == "hash" && s.Hashes:
			values[i] = pipe.HScan(ctx, key, 0, "", scanCount)
		}
	}
	if _, err := pipe.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) {
		return err
	}
	for i, key := range keys {
		if err := s.report(ctx, key, types[i].Val(), values[i]); err != nil {
			return err
		}
	}
	return s.countLifetimes(ctx, keys)
}

// countLifetimes does not fail if an ACL forbids PTTL, because the counters do not depend on it.
func (s *scanner) countLifetimes(ctx context.Context, keys []string) error {
	if s.lifetimesHidden {
		return nil
	}
	pipe := s.client.Pipeline()
	lifetimes := make([]*redis.DurationCmd, len(keys))
	for i, key := range keys {
		lifetimes[i] = pipe.PTTL(ctx, key)
	}
	_, err := pipe.Exec(ctx)
	if errors.As(err, new(redis.Error)) {
		s.lifetimesHidden = true
		return nil
	}
	for _, left := range lifetimes {
		if left.Val() > 0 {
			s.expiring++
		}
	}
	return err
}

func (s *scanner) report(ctx context.Context, key, kind string, value redis.Cmder) error {
	row := Row{Key: key, Field: s.HashField, IsField: s.HashField != ""}
	switch cmd := value.(type) {
	case *redis.ScanCmd:
		return s.fields(ctx, key, cmd)
	case *redis.StringCmd:
		text, err := cmd.Result()
		if errors.Is(err, redis.Nil) {
			return s.skip(row, "hash without that field")
		} else if err != nil {
			return err
		}
		return s.counter(row, text)
	}
	switch kind {
	case "none":
		return s.skip(row, "expired or deleted during the scan")
	case "hash":
		return s.skip(row, "type hash (pass --hashes or --hash-field)")
	}
	return s.skip(row, "type "+kind)
}

func (s *scanner) fields(ctx context.Context, key string, page *redis.ScanCmd) error {
	for {
		pairs, cursor, err := page.Result()
		for i := 0; err == nil && i+1 < len(pairs); i += 2 {
			err = s.counter(Row{Key: key, Field: pairs[i], IsField: true}, pairs[i+1])
		}
		if err != nil || cursor == 0 {
			return err
		}
		page = s.client.HScan(ctx, key, cursor, "", scanCount)
	}
}

func (s *scanner) counter(row Row, value string) (err error) {
	value = strings.TrimSpace(value)
	// A cutover to seqsvr leaves values such as "moved:57" in Redis. The number is the counter's
	// last value.
	if marker, number, _ := strings.Cut(value, ":"); !row.IsField && (marker == "moved" || marker == "moving") {
		value = number
	}
	if row.Number, err = strconv.ParseInt(value, 10, 64); err != nil || row.Number < 0 {
		return s.skip(row, "value is not a non-negative integer")
	}
	return s.visit(row)
}

func (s *scanner) skip(row Row, reason string) error {
	s.skipped[reason]++
	row.Err = errors.New(reason)
	return s.visit(row)
}
