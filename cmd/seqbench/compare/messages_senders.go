package main

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// A messageRow is a message in one room.
type messageRow struct{ room, id string }

// isBatch reports whether rows are several messages of one room, instead of one message.
func isBatch(rows []messageRow) bool { return len(rows) > 1 && rows[0].room == rows[1].room }

// A messageSender stores one message, which has a row for each of its rooms, or a batch, and
// returns the rows' numbers.
// It is called concurrently.
type messageSender = func(rows []messageRow, numbers []uint64) error

// A senderMaker returns the sender of one application server. The sender's calls fail once ctx has ended.
type senderMaker func(ctx context.Context, server appServer) (messageSender, error)

// messageSystems are the ways to store a numbered message. They all write the table of the message log.
var messageSystems = []system{
	{Name: "seqsvr-log", Title: "Go log", programs: []string{"seqsvr", "seqctl", "postgres", "initdb"}, newSender: newLogSender},
	{Name: "seqsvr-sql", Title: "SQL functions", programs: []string{"seqsvr", "seqctl", "postgres", "initdb"}, newSender: newFunctionSender},
	{Name: "counter-row", Title: "Counter row", programs: []string{"postgres", "initdb"}, newSender: newCounterRowSender},
	{Name: "counter-shared", Title: "Counter rows in shared statements", programs: []string{"postgres", "initdb"}, newSender: newSharedCounterSender},
}

var messageBody = bytes.Repeat([]byte("x"), 200)

func columnsOf(rows []messageRow) (rooms, ids []string) {
	for _, row := range rows {
		rooms, ids = append(rooms, row.room), append(ids, row.id)
	}
	return rooms, ids
}

// eachRow runs a query, and calls visit after it has scanned each row into the given variables.
func eachRow(ctx context.Context, db *sql.DB, query string, args, into []any, visit func()) error {
	rows, err := db.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		visit()
	}
	return rows.Err()
}

// Both statements raise the counters and insert the messages in one round trip, so they hold the counters'
// locks as briefly as possible. The second locks its counters in the order of their names, to avoid deadlocks.
const (
	counterRowSQL = `WITH raised AS (
			INSERT INTO counters VALUES ($1, 1) ON CONFLICT (name) DO UPDATE SET last = counters.last + 1 RETURNING last
		)
		INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id, body)
		SELECT $1, last, last, $3, $2, $4 FROM raised RETURNING seq`
	counterRowsSQL = `WITH raised AS (
			INSERT INTO counters SELECT * FROM unnest($1::text[], $2::bigint[])
			ON CONFLICT (name) DO UPDATE SET last = counters.last + excluded.last RETURNING name, last
		), inserted AS (
			INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id, body)
			SELECT name, last - later, last - later, $7, id, body
			FROM unnest($3::text[], $4::text[], $5::bigint[], $6::bytea[]) AS given(name, id, later, body) JOIN raised USING (name)
		)
		SELECT name, last FROM raised`
)

// newCounterRowSender takes one statement for each message.
func newCounterRowSender(ctx context.Context, server appServer) (messageSender, error) {
	return func(rows []messageRow, numbers []uint64) error {
		if len(rows) > 1 {
			return storeWithCounters(ctx, server.db, rows, numbers)
		}
		ctx, cancel := context.WithTimeout(ctx, messageTimeout)
		defer cancel()
		return server.db.QueryRowContext(ctx, counterRowSQL, rows[0].room, rows[0].id, time.Now().UnixMilli(), messageBody).Scan(&numbers[0])
	}, nil
}

// newSharedCounterSender merges a server's concurrent messages into one statement. It has one statement in
// flight, because several would wait for each other's locks.
func newSharedCounterSender(ctx context.Context, server appServer) (messageSender, error) {
	return coalesceOver(server.box, 1, func(rows []messageRow, numbers []uint64) error {
		return storeWithCounters(ctx, server.db, rows, numbers)
	}), nil
}

// storeWithCounters stores any rows in one statement.
func storeWithCounters(ctx context.Context, db *sql.DB, rows []messageRow, numbers []uint64) error {
	ctx, cancel := context.WithTimeout(ctx, messageTimeout)
	defer cancel()
	rooms, ids := columnsOf(rows)
	distinct, counts := countNames(rooms)
	// later has, for each row, how many of the statement's rows follow it in its room.
	later, seen := make([]int64, len(rows)), make(map[string]int64, len(distinct))
	for i, room := range slices.Backward(rooms) {
		later[i] = seen[room]
		seen[room]++
	}
	args := []any{distinct, counts, rooms, ids, later, slices.Repeat([][]byte{messageBody}, len(rows)), time.Now().UnixMilli()}
	last := make(map[string]uint64, len(distinct))
	var room string
	var number uint64
	if err := eachRow(ctx, db, counterRowsSQL, args, []any{&room, &number}, func() { last[room] = number }); err != nil {
		return err
	}
	shareOut(last, rooms, numbers)
	return nil
}

// newLogSender uses the package msglog.
func newLogSender(ctx context.Context, server appServer) (messageSender, error) {
	log, err := msglog.New(server.db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: server.sdk, Space: space, Table: "messages", ShareTransactions: true})
	return func(rows []messageRow, numbers []uint64) error {
		ctx, cancel := context.WithTimeout(ctx, messageTimeout)
		defer cancel()
		if len(rows) == 1 {
			receipt, err := log.Append(ctx, rows[0].room, rows[0].id, messageBody)
			numbers[0] = uint64(receipt.Seq)
			return err
		}
		receipts, err := appendRows(ctx, log, rows)
		for i, receipt := range receipts {
			numbers[i] = uint64(receipt.Seq)
		}
		return err
	}, err
}

func appendRows(ctx context.Context, log *msglog.Log, rows []messageRow) ([]msglog.Receipt, error) {
	if !isBatch(rows) {
		rooms, _ := columnsOf(rows)
		return log.AppendMany(ctx, rooms, rows[0].id, messageBody)
	}
	entries := make([]msglog.Entry, len(rows))
	for i, row := range rows {
		entries[i] = msglog.Entry{Conversation: row.room, ID: row.id, Body: messageBody}
	}
	return log.AppendBatch(ctx, entries)
}

// These are the rules of docs/use/message-log-sql.md.
const (
	// roomMessagesMax is how many messages of a room all servers together may have between allocation and storage.
	roomMessagesMax = 32
	waitPause       = 50 * time.Millisecond
)

// functionSender calls the SQL functions, as an application in another language would.
type functionSender struct {
	appServer
	// slots has a channel for each room, which limits this server to its share of roomMessagesMax.
	slots sync.Map
}

func newFunctionSender(ctx context.Context, server appServer) (messageSender, error) {
	s := &functionSender{appServer: server}
	return func(rows []messageRow, numbers []uint64) error {
		ctx, cancel := context.WithTimeout(ctx, messageTimeout)
		defer cancel()
		if isBatch(rows) {
			return s.sendBatch(ctx, rows, numbers)
		}
		rooms, _ := columnsOf(rows)
		// Fan-outs need no limit, because they are spread over so many inboxes.
		if len(rooms) == 1 {
			slots := s.slotsOf(rooms[0])
			slots <- struct{}{} // The holders' calls have deadlines.
			defer func() { <-slots }()
		}
		return s.send(ctx, rooms, rows[0].id, numbers)
	}, nil
}

func (s *functionSender) slotsOf(room string) chan struct{} {
	slots, ok := s.slots.Load(room)
	if !ok {
		slots, _ = s.slots.LoadOrStore(room, make(chan struct{}, max(1, roomMessagesMax/s.peers)))
	}
	return slots.(chan struct{})
}

// send allocates a number in each room, and repeats the append for the rooms that have not stored it.
func (s *functionSender) send(ctx context.Context, rooms []string, id string, numbers []uint64) error {
	requestID, err := client.ParseRequestID(id)
	if err != nil {
		return err
	}
	// pending has the number of each room that has not stored the message.
	pending := make(map[string]int64, len(rooms))
	if err := s.allocate(ctx, rooms, requestID, pending); err != nil {
		return err
	}
	for {
		outcomes, err := s.append(ctx, pending, id)
		if err != nil {
			return err
		}
		var taken []string
		for i, room := range rooms {
			switch outcome, asked := outcomes[room]; {
			case !asked || outcome.name == "wait":
			case outcome.name == "stored" || outcome.name == "duplicate":
				numbers[i] = uint64(outcome.number.Int64)
				delete(pending, room)
			case outcome.name == "taken":
				taken = append(taken, room)
			default:
				return fmt.Errorf("message %s has the outcome %q in %s", id, outcome.name, room)
			}
		}
		if len(pending) == 0 {
			return nil
		}
		if len(taken) < len(pending) && !notify.Pause(ctx, waitPause) {
			return fmt.Errorf("%d rooms still answer wait: %w", len(pending)-len(taken), ctx.Err())
		}
		// The message's ID would return the same numbers.
		if err := s.allocate(ctx, taken, [16]byte{}, pending); err != nil {
			return err
		}
	}
}

// sendBatch makes one attempt. A lone consumer never has to wait, and its caller repeats a failed call.
func (s *functionSender) sendBatch(ctx context.Context, rows []messageRow, numbers []uint64) error {
	rooms, ids := columnsOf(rows)
	request := requestsFor(rooms[:1])[0]
	allocated, err := s.sdk.AllocN(ctx, request.Key, int64(len(rows)))
	if err != nil {
		return err
	}
	seqs := make([]int64, len(rows))
	for i := range seqs {
		seqs[i] = allocated.First + int64(i)
	}
	args := []any{rooms, seqs, ids, slices.Repeat([][]byte{messageBody}, len(rows))}
	var number uint64 // A message that is not stored has NULL, which fails the scan.
	stored := numbers[:0]
	return eachRow(ctx, s.db, `SELECT stored_seq FROM msglog_append_batch($1, $2, $3, $4)`, args, []any{&number}, func() { stored = append(stored, number) })
}

// allocate puts a new number for each of the rooms into numbers.
func (s *functionSender) allocate(ctx context.Context, rooms []string, requestID [16]byte, numbers map[string]int64) error {
	if len(rooms) == 0 {
		return nil
	}
	requests := requestsFor(rooms)
	for i := range requests {
		requests[i].RequestID = requestID
	}
	results, err := s.sdk.AllocMany(ctx, requests)
	for i, result := range results {
		numbers[rooms[i]], err = result.First, errors.Join(err, result.Err)
	}
	return err
}

// appendOutcome is what a function answers for one room. The number is that of the stored message.
type appendOutcome struct {
	name   string
	number sql.NullInt64
}

// append calls the function that suits the number of rooms, and returns each room's outcome.
func (s *functionSender) append(ctx context.Context, pending map[string]int64, id string) (map[string]appendOutcome, error) {
	var rooms []string
	var numbers []int64
	for room, number := range pending {
		rooms, numbers = append(rooms, room), append(numbers, number)
	}
	query := `SELECT room, outcome, stored_seq FROM msglog_append_many($1, $2, $3, $4)`
	args := []any{rooms, numbers, id, messageBody}
	if len(rooms) == 1 {
		query = `SELECT $1::text, outcome, stored_seq FROM msglog_append($1, $2, $3, $4)`
		args[0], args[1] = rooms[0], numbers[0]
	}
	outcomes := make(map[string]appendOutcome, len(rooms))
	var room string
	var outcome appendOutcome
	err := eachRow(ctx, s.db, query, args, []any{&room, &outcome.name, &outcome.number}, func() { outcomes[room] = outcome })
	return outcomes, err
}
