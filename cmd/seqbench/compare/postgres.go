package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/user"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

const (
	// The free space in each page lets an update leave the index unchanged.
	postgresTable  = `CREATE TABLE counters (name text COLLATE "C" PRIMARY KEY, last bigint NOT NULL) WITH (fillfactor = 90)`
	postgresUpsert = `INSERT INTO counters SELECT * FROM unnest($1::text[], $2::bigint[])
		ON CONFLICT (name) DO UPDATE SET last = counters.last + excluded.last RETURNING name, last`
	postgresFill      = `INSERT INTO counters SELECT unnest($1::text[]), 1 ON CONFLICT DO NOTHING`
	postgresFillBatch = 20_000
)

// postgresPair is a primary with one synchronous standby.
type postgresPair struct {
	box      *sandbox
	password string
	settings []string
	pool     *pgxpool.Pool
}

func startPostgres(ctx context.Context, box *sandbox) (deployment, error) {
	return startPostgresPair(ctx, box)
}

// startPostgresPair gives both servers the further settings.
func startPostgresPair(ctx context.Context, box *sandbox, settings ...string) (*postgresPair, error) {
	p := &postgresPair{box: box, password: rand.Text(), settings: settings}
	if err := p.createData(); err != nil {
		return nil, err
	}
	if err := p.spawn(0, "synchronous_standby_names=*"); err != nil {
		return nil, err
	}
	if err := p.spawn(1, "primary_conninfo="+p.url()); err != nil {
		return nil, err
	}
	var err error
	p.pool, err = pgxpool.New(ctx, p.url())
	if err != nil {
		return nil, err
	}
	box.onClose(p.pool.Close)
	err = box.await(ctx, "a synchronous standby", func() error {
		return p.pool.QueryRow(ctx, "SELECT FROM pg_stat_replication WHERE sync_state = 'sync'").Scan()
	})
	if err != nil {
		return nil, err
	}
	_, err = p.pool.Exec(ctx, postgresTable)
	return p, err
}

func (p *postgresPair) url() string {
	return "postgres://bench:" + p.password + "@" + p.box.addr(0) + "/postgres?sslmode=disable"
}

// createData creates the primary's directory, and copies it to make the standby's.
func (p *postgresPair) createData() error {
	box := p.box
	if err := os.WriteFile(box.file("password"), []byte(p.password), 0o644); err != nil { // The sandbox is private.
		return err
	}
	if os.Geteuid() == 0 {
		if err := box.runAsNobody(); err != nil {
			return fmt.Errorf("PostgreSQL does not run as root: %w", err)
		}
	}
	primary, standby := box.file(nodeName(0)), box.file(nodeName(1))
	for _, step := range [][]string{
		{"initdb", "--pgdata", primary, "--username", "bench", "--auth", "scram-sha-256", "--pwfile", box.file("password"), "--no-locale", "--no-sync"},
		{"cp", "-a", primary, standby},
		{"touch", box.file(nodeName(1), "standby.signal")},
	} {
		if _, err := box.output(step[0], step[1:]...); err != nil {
			return err
		}
	}
	return nil
}

// runAsNobody gives the sandbox to the user nobody, who then runs its commands.
func (b *sandbox) runAsNobody() error {
	nobody, err := user.Lookup("nobody")
	if err != nil {
		return err
	}
	uid, errUID := strconv.ParseUint(nobody.Uid, 10, 32)
	gid, errGID := strconv.ParseUint(nobody.Gid, 10, 32)
	if err := errors.Join(errUID, errGID); err != nil {
		return err
	}
	b.user = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	return os.Chown(b.dir, int(uid), int(gid))
}

func (p *postgresPair) spawn(node int, role string) error {
	box, name := p.box, nodeName(node)
	args := []string{"-D", box.file(name), "-h", loopback, "-p", box.port(node)}
	common := []string{role, "unix_socket_directories=", "shared_buffers=2GB", "max_wal_size=8GB", "wal_retrieve_retry_interval=100ms"}
	for _, setting := range slices.Concat(common, p.settings) {
		args = append(args, "-c", setting)
	}
	if err := box.spawn(name, "postgres", args...); err != nil {
		return err
	}
	server, err := box.process(name)
	// SIGKILL would leave the server's children and shared memory behind.
	box.onClose(func() { _ = server.Stop(context.Background(), syscall.SIGQUIT) }) // The server may have ended.
	return err
}

func (p *postgresPair) victim(context.Context) (*process, error) {
	return nil, errors.New("PostgreSQL has no failover of its own")
}

func (p *postgresPair) connect(ctx context.Context, timeout time.Duration) (bench.Driver, error) {
	return coalesce(p.box, func(names []string, numbers []uint64) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		distinct, counts := countNames(names) // A statement may update a row only once.
		rows, err := p.pool.Query(ctx, postgresUpsert, distinct, counts)
		if err != nil {
			return err
		}
		last := make(map[string]uint64, len(distinct))
		var name string
		var value uint64
		_, err = pgx.ForEachRow(rows, []any{&name, &value}, func() error {
			last[name] = value
			return nil
		})
		if err != nil {
			return err
		}
		shareOut(last, names, numbers)
		return nil
	}), nil
}

// countNames returns the distinct names in order, and how often each occurs.
func countNames(names []string) (distinct []string, counts []int64) {
	seen := make(map[string]int64, len(names))
	for _, name := range names {
		seen[name]++
	}
	distinct = slices.Sorted(maps.Keys(seen))
	for _, name := range distinct {
		counts = append(counts, seen[name])
	}
	return distinct, counts
}

// shareOut gives the occurrences of each name consecutive numbers that end at its value in last.
// It changes last.
func shareOut(last map[string]uint64, names []string, numbers []uint64) {
	for i, name := range slices.Backward(names) {
		numbers[i] = last[name]
		last[name]--
	}
}

func (p *postgresPair) prefill(ctx context.Context, n int) error {
	err := fillInBatches(ctx, n, postgresFillBatch, steadyName, func(names []string) error {
		_, err := p.pool.Exec(ctx, postgresFill, names)
		return err
	})
	if err != nil {
		return err
	}
	// Otherwise the measurement would pay for this work.
	if _, err := p.pool.Exec(ctx, "VACUUM ANALYZE counters"); err != nil {
		return err
	}
	_, err = p.pool.Exec(ctx, "CHECKPOINT")
	return err
}
