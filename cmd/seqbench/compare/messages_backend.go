package main

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib" // The driver for database/sql.

	"github.com/seqsvr/seqsvr/client"
)

const (
	// functionsPath is the file that creates the table messages and the SQL functions.
	functionsPath = "client/msglog/postgresql.sql"

	// Before each load, the first quietRooms rooms have historyLength messages each. With empty tables,
	// PostgreSQL would choose plans that it never uses in production.
	historyLength = 3
	historySQL    = `INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id)
		SELECT room, n, n, 0, n FROM unnest($1::text[]) room, generate_series(1, $2::int) n`
	historyCountersSQL = `INSERT INTO counters SELECT unnest($1::text[]), $2::int`
	// storedSQL leaves out the history, which has no bodies, and the void rows.
	storedSQL = `SELECT conversation, message_id, seq FROM messages WHERE body IS NOT NULL`
)

// chatBackend is what the servers of an application use: a PostgreSQL pair, and for the log also seqsvr.
type chatBackend struct {
	box      *sandbox
	postgres *postgresPair
	// seqsvr is nil for counter rows.
	seqsvr *seqsvrCluster
}

func startChatBackend(ctx context.Context, box *sandbox, withSeqsvr bool) (*chatBackend, error) {
	functions, err := os.ReadFile(box.functions)
	if err != nil {
		return nil, fmt.Errorf("--functions: %w", err)
	}
	const spareConnections = 20
	b := &chatBackend{box: box}
	connections := manyServers.servers*manyServers.connections + spareConnections
	if b.postgres, err = startPostgresPair(ctx, box, "max_connections="+strconv.Itoa(connections)); err != nil {
		return nil, err
	}
	if _, err := b.postgres.pool.Exec(ctx, string(functions)); err != nil {
		return nil, fmt.Errorf("%s: %w", box.functions, err)
	}
	if !withSeqsvr {
		return b, nil
	}
	// The nodes need a sandbox of their own, because PostgreSQL has taken the names and the user of this one.
	nodes, err := newSandbox(box.options)
	if err != nil {
		return nil, err
	}
	box.onClose(func() { _ = nodes.close() }) // At worst, a temporary folder stays behind.
	b.seqsvr = &seqsvrCluster{box: nodes, exact: true}
	if err := b.seqsvr.start(ctx); err != nil {
		return nil, err
	}
	_, err = b.seqsvr.connect(ctx, callTimeout)
	return b, err
}

// An appServer is one server of an application.
type appServer struct {
	// box owns the server's connections and goroutines.
	box *sandbox
	db  *sql.DB
	// sdk is nil for counter rows.
	sdk *client.Client
	// peers is the number of the application's servers, including this one.
	peers int
}

// withServers starts the servers of an application, passes their senders to use, and stops them.
func (b *chatBackend) withServers(ctx context.Context, a application, newSender senderMaker, use func([]messageSender) error) error {
	clients := &sandbox{options: b.box.options}
	defer clients.closeClients()
	var senders []messageSender
	for range a.servers {
		server := appServer{box: clients, peers: a.servers}
		var err error
		if server.db, err = b.openPool(ctx, clients, a.connections); err != nil {
			return err
		}
		if b.seqsvr != nil {
			if server.sdk, err = b.seqsvr.dialFor(ctx, clients); err != nil {
				return err
			}
		}
		send, err := newSender(ctx, server)
		if err != nil {
			return err
		}
		senders = append(senders, send)
	}
	return use(senders)
}

// openPool opens all connections at once, so that no load pays for their start.
func (b *chatBackend) openPool(ctx context.Context, owner *sandbox, connections int) (*sql.DB, error) {
	db, err := sql.Open("pgx", b.postgres.url())
	if err != nil {
		return nil, err
	}
	owner.onClose(func() { db.Close() })
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	for range connections {
		conn, err := db.Conn(ctx)
		if err != nil {
			return nil, err
		}
		defer conn.Close() // Until then, the pool cannot hand it out again.
	}
	return db, nil
}

func roomName(prefix string, index int) string { return prefix + strconv.Itoa(index) }

// resetRooms empties the tables, and gives the first rooms their history.
func (b *chatBackend) resetRooms(ctx context.Context, prefix string) error {
	rooms := make([]string, quietRooms)
	for i := range rooms {
		rooms[i] = roomName(prefix, i)
	}
	var steps pgx.Batch
	steps.Queue("TRUNCATE messages, counters")
	steps.Queue(historySQL, rooms, historyLength)
	steps.Queue(historyCountersSQL, rooms, historyLength)
	steps.Queue("ANALYZE messages, counters")
	if err := b.postgres.pool.SendBatch(ctx, &steps).Close(); err != nil {
		return err
	}
	if b.seqsvr != nil {
		for part := range slices.Chunk(rooms, usersBatch) {
			requests := requestsFor(part)
			for i := range requests {
				requests[i].N = historyLength
			}
			if err := b.seqsvr.allocMany(requests, make([]uint64, len(part))); err != nil {
				return err
			}
		}
	}
	runtime.GC() // The check of the previous load has left much garbage.
	return nil
}

func (b *chatBackend) storedMessages(ctx context.Context) ([]storedRow, error) {
	rows, err := b.postgres.pool.Query(ctx, storedSQL)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(from pgx.CollectableRow) (row storedRow, err error) {
		err = from.Scan(&row.room, &row.id, &row.number)
		return row, err
	})
}

// meters has the CPU time that the servers had used at a moment.
type meters struct {
	at time.Time
	// allServers is the sum of the primary, the standby and seqsvr's nodes.
	primary, allServers time.Duration
}

func (b *chatBackend) readMeters() (meters, error) {
	m := meters{at: time.Now()}
	families, err := b.box.families()
	if err != nil {
		return m, err
	}
	m.primary, m.allServers = cpuTimeOf(families[0]), cpuTimeOf(slices.Concat(families...))
	if b.seqsvr != nil {
		nodes, err := b.seqsvr.box.cpuTime()
		if err != nil {
			return m, err
		}
		m.allServers += nodes
	}
	return m, nil
}
