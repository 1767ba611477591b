package main

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

const segmentSize = 100

// takeScript is a Redis script that returns the next number of each key, or 0 if the key's reserved
// range (segment) is used up. Each segment ends at a multiple of segmentSize. To add new segments,
// the caller passes their first numbers in ARGV.
var takeScript = redis.NewScript(fmt.Sprintf(`
local numbers = {}
for i, key in ipairs(KEYS) do
  local last, start = tonumber(redis.call('GET', key) or 0), tonumber(ARGV[i] or 0)
  if last %% %d ~= 0 then
    numbers[i] = redis.call('INCR', key)
  elseif start > last then
    redis.call('SET', key, ARGV[i])
    numbers[i] = start
  else
    numbers[i] = 0
  end
end
return numbers`, segmentSize))

// The segments benchmark target reserves ranges of numbers in MariaDB, and issues the numbers from
// a Redis server that does not fsync.
type segments struct {
	redisServer
	db *sql.DB
}

func startSegments(ctx context.Context, box *sandbox) (deployment, error) {
	if err := spawnRedis(box, 0); err != nil {
		return nil, err
	}
	config := mysql.NewConfig()
	config.Net, config.Addr = "unix", box.shm+"/mariadb.sock"
	config.InterpolateParams, config.ReadTimeout = true, callTimeout
	// With --skip-grant-tables, MariaDB starts on an empty directory. This is safe because only
	// this user can reach the socket.
	args := []string{
		"--no-defaults", "--datadir=" + box.file("mariadb"), "--socket=" + config.Addr, "--skip-networking", "--skip-grant-tables",
		"--innodb-flush-log-at-trx-commit=1", "--innodb-buffer-pool-size=1G",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--user=root")
	}
	if err := box.spawn("mariadb", "mariadbd", args...); err != nil {
		return nil, err
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	db := sql.OpenDB(connector)
	box.onClose(func() { db.Close() })
	if err := box.await(ctx, "MariaDB", func() error {
		_, err := db.ExecContext(ctx, "CREATE DATABASE IF NOT EXISTS bench")
		return err
	}); err != nil {
		return nil, err
	}
	_, err = db.ExecContext(ctx, `CREATE TABLE bench.segments
		(name VARBINARY(64) PRIMARY KEY, reserved BIGINT NOT NULL DEFAULT 1) ENGINE=InnoDB STATS_PERSISTENT=0`)
	return segments{redisServer{box}, db}, err
}

func (s segments) connect(ctx context.Context, timeout time.Duration) (bench.Driver, error) {
	c := dialRedis(s.box, 0, timeout)
	run := func(names []string, numbers []uint64, starts ...any) error {
		got, err := takeScript.Run(ctx, c, names, starts...).Uint64Slice()
		copy(numbers, got)
		return err
	}
	take := func(names []string, numbers []uint64) error { return run(names, numbers) }
	refill := func(names []string, numbers []uint64) error {
		starts, err := s.reserve(ctx, names)
		if err != nil {
			return err
		}
		return run(names, numbers, starts...)
	}
	// Keys that need a new range from MariaDB go into a separate batch, so that they do not delay
	// the rest. That batch tries Redis again first, in case another call has just fetched the
	// range.
	return withFallback(coalesce(s.box, take), coalesce(s.box, withFallback(take, refill))), nil
}

// withFallback calls the first driver, and retries keys that got no number with the second.
func withFallback(first, fallback bench.Driver) bench.Driver {
	return func(names []string, numbers []uint64) error {
		err := first(names, numbers)
		for err == nil && slices.Contains(numbers, 0) {
			var missing []int
			for i, n := range numbers {
				if n == 0 {
					missing = append(missing, i)
				}
			}
			err = callSubset(fallback, missing, names, numbers)
		}
		return err
	}
}

// reserve reserves a range in MariaDB for each distinct key, and returns the first number of each
// range.
func (s segments) reserve(ctx context.Context, names []string) (starts []any, err error) {
	var distinct []any
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		distinct = append(distinct, name)
	}
	query := "INSERT INTO bench.segments (name) VALUES (?)" + strings.Repeat(",(?)", len(distinct)-1) +
		" ON DUPLICATE KEY UPDATE reserved = reserved + 1 RETURNING name, reserved"
	reserved := make(map[string]int64, len(distinct))
	var name string
	var count int64
	if err := eachRow(ctx, s.db, query, distinct, []any{&name, &count}, func() { reserved[name] = count }); err != nil {
		return nil, err
	}
	for _, name := range names {
		starts = append(starts, (reserved[name]-1)*segmentSize+1)
	}
	return starts, nil
}

// reserveUsers reserves the first range of every uid in bulk, which takes a fraction of the time of
// refills. It returns a driver that issues each range's first number.
func (s segments) reserveUsers(ctx context.Context) (bench.Driver, error) {
	const rows = 100_000
	for first, end := int(usersFirstKey), usersFirstKey+s.box.users; first < end; first += rows {
		insert := fmt.Sprintf("INSERT INTO bench.segments (name) SELECT seq FROM bench.seq_%d_to_%d", first, min(first+rows, end)-1)
		if _, err := s.db.ExecContext(ctx, insert); err != nil {
			return nil, err
		}
	}
	return s.redisServer.connect(ctx, callTimeout)
}
