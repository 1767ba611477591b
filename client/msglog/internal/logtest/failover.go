package logtest

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Failover cuts a PostgreSQL primary off from its synchronous standby, while senders with deadlines repeat their
// messages. It then promotes the standby, and the old primary falls silent without closing a connection.
func Failover(t *testing.T, driver string) {
	const pool = 4
	_, primaryPort, _ := net.SplitHostPort(testenv.FreeAddr(t))
	t.Setenv("PGPORT", primaryPort)
	primary := Database{Driver: driver, Source: servers.PostgreSQL(t, driver, "fsync=off", "listen_addresses=127.0.0.1", "synchronous_standby_names=*")}.Open(t)
	replication := servers.StartProxy(t, "127.0.0.1:"+primaryPort)
	_, replicationPort, _ := net.SplitHostPort(replication.Addr())
	standbyPort := servers.Standby(t, driver, replicationPort)
	at := func(addr string) *sql.DB {
		return Database{Driver: driver, Source: "postgres://test@" + addr + "/postgres?sslmode=disable"}.Open(t)
	}

	var promoted atomic.Bool
	address := servers.ListenProxy(t, "127.0.0.1")
	address.Serve(func(conn net.Conn) {
		if promoted.Load() {
			address.Forward(conn, "127.0.0.1:"+standbyPort, nil, nil)
			return
		}
		silence := func(data []byte) ([]byte, bool) {
			if promoted.Load() {
				return nil, true
			}
			return data, true
		}
		address.Forward(conn, "127.0.0.1:"+primaryPort, silence, silence)
	})
	db, numbers := at(address.Addr()), newNumbers(t)
	defer address.Close() // The pool's Close waits for its silent connections.
	db.SetMaxOpenConns(pool)
	var logs []*msglog.Log
	for _, share := range []bool{false, true} {
		logs = append(logs, Database{Dialect: msglog.PostgreSQL, Share: share}.newLog(t, db, numbers, 0))
	}
	Exec(t, db, logs[0].Schema())

	var promised sync.Map // The keys are the IDs that were acknowledged or read.
	send := func(log *msglog.Log, id string) error {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		_, err := log.Append(ctx, "room", id, nil)
		if err == nil {
			promised.Store(id, true)
		}
		return err
	}
	for i, log := range logs {
		testenv.EventuallySucceeds(t, Timeout, func() error { return send(log, fmt.Sprint("before", i)) })
	}

	replication.Close()
	var senders sync.WaitGroup
	for i := range 2 * pool {
		senders.Go(func() {
			for range 10 { // This outlasts the time after which the Log replaces a connection.
				_ = send(logs[i%2], fmt.Sprint("during", i))
			}
		})
	}
	senders.Wait()
	rows, err := primary.Query("SELECT message_id FROM messages WHERE message_id IS NOT NULL")
	must(t, err)
	defer rows.Close()
	for rows.Next() {
		var id string
		must(t, rows.Scan(&id))
		promised.Store(id, true)
	}
	must(t, rows.Err())
	var waiting int
	must(t, primary.QueryRow("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'").Scan(&waiting))
	if waiting == 0 || waiting > pool {
		t.Errorf("%d commits wait for the standby, want 1 to %d", waiting, pool)
	}

	standby := at("127.0.0.1:" + standbyPort)
	Exec(t, standby, "SELECT pg_promote()")
	promoted.Store(true)
	for i, log := range logs {
		testenv.EventuallySucceeds(t, Timeout, func() error { return send(log, fmt.Sprint("after", i)) })
	}
	for id := range promised.Range {
		if err := standby.QueryRow("SELECT seq FROM messages WHERE message_id = $1", id).Scan(new(int)); err != nil {
			t.Errorf("the message %s was acknowledged or visible, but the new primary gives: %v", id, err)
		}
	}
}
