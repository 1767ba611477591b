package msglog_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// The application's address leads nowhere at its start, then to its cluster, to another cluster, and back.
func TestApplicationOutlastsAnAbsentAndAWrongCluster(t *testing.T) {
	testenv.Slow(t)
	ctx, cancel := context.WithTimeout(t.Context(), logtest.Timeout)
	defer cancel()
	own := cluster.StartFor(t, cluster.Options{}).Endpoints().RPC
	other := cluster.StartFor(t, cluster.Options{}).Endpoints().RPC
	var target atomic.Pointer[string]
	address := servers.ListenProxy(t, "127.0.0.1")
	address.Serve(func(conn net.Conn) {
		defer conn.Close()
		if to := target.Load(); to != nil {
			address.Forward(conn, *to, nil, nil)
		}
	})
	brief, stop := context.WithTimeout(ctx, 100*time.Millisecond)
	defer stop()
	numbers, err := client.Dial(brief, []string{address.Addr()}, client.WithOfflineStart(), client.WithLogger(slog.New(slog.DiscardHandler)))
	must(t, err)
	defer numbers.Close()
	db := logtest.Database{Driver: "postgres", Source: servers.PostgreSQL(t, "postgres", "fsync=off")}.Open(t)
	log, err := msglog.New(db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: numbers, Space: "uid", Table: "messages"})
	must(t, err)
	logtest.Exec(t, db, log.Schema(), "INSERT INTO messages VALUES ('1', 1, 1, 0, 'old', NULL)")
	var reported atomic.Pointer[error]
	gateway, err := log.NewGateway(ctx, numbers, func(err error) { reported.Store(&err) })
	must(t, err)
	defer gateway.Close()
	device, err := gateway.Subscribe(map[string]int64{"1": 0, "no uid": 0})
	must(t, err)
	receives := func(id string) {
		t.Helper()
		if _, page, err := device.Next(ctx); err != nil || len(page.Messages) != 1 || page.Messages[0].ID != id {
			t.Fatalf("got %+v, %v; want %s", page, err, id)
		}
	}
	send := func(inbox, id string) error {
		_, err := log.Append(ctx, inbox, id, nil)
		return err
	}
	awaitReport := func(want error) {
		t.Helper()
		testenv.Eventually(t, logtest.Timeout/2, "the gateway reports "+want.Error(), func() bool {
			_, _ = numbers.Current(ctx, client.UID(1)) // Only a busy client checks its address.
			return reported.Load() != nil && errors.Is(*reported.Load(), want)
		})
	}

	receives("old")
	awaitReport(client.ErrUnavailable)
	if err := send("1", "a"); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("without a cluster: got %v", err)
	}

	target.Store(&own)
	if name, _, err := device.Next(ctx); name != "no uid" || !errors.Is(err, client.ErrInvalidArgument) {
		t.Errorf("%q got %v", name, err)
	}
	testenv.EventuallySucceeds(t, logtest.Timeout/2, func() error { return send("1", "a") })
	receives("a")

	target.Store(&other)
	awaitReport(client.ErrWrongCluster)
	must(t, device.Add("2", 0))

	target.Store(&own)
	testenv.EventuallySucceeds(t, logtest.Timeout/2, func() error { return send("1", "b") })
	receives("b")
	must(t, send("2", "c"))
	receives("c")
}
