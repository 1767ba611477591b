package msglog_test

import (
	"fmt"
	"net"
	"testing"

	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestLogicalReplicaIsRefusedUnlessItPublishesToo(t *testing.T) {
	testenv.Slow(t)
	start := func() sqlRoom {
		source := servers.PostgreSQL(t, "postgres", "fsync=off", "wal_level=logical", "listen_addresses=127.0.0.1", "msglog.grace_ms=0")
		db := logtest.Database{Driver: "postgres", Source: source}.Open(t)
		r := sqlRoom{t, source, db, db}
		r.exec(functionsFile(t))
		return r
	}
	_, port, _ := net.SplitHostPort(testenv.FreeAddr(t))
	t.Setenv("PGPORT", port)
	primary := start()
	primary.exec("CREATE PUBLICATION chat FOR TABLE messages")
	_, err := primary.goLog(nil).Read(t.Context(), t.Name(), 0, 1)
	must(t, err)

	_, replicaPort, _ := net.SplitHostPort(testenv.FreeAddr(t))
	t.Setenv("PGPORT", replicaPort)
	replica := start()
	replica.exec(fmt.Sprintf("CREATE SUBSCRIPTION chat CONNECTION 'host=127.0.0.1 port=%s user=test dbname=postgres' PUBLICATION chat", port))
	replica.store(2) // The SQL functions look for a subscription only before they void.
	replica.refuses("read($1, 0)", "is a replica")
	_, err = replica.goLog(nil).Read(t.Context(), t.Name(), 0, 1)
	replica.failsWith(err, "is a replica")

	replica.exec("CREATE PUBLICATION back FOR TABLE messages")
	replica.sees("read($1, 0)", "[] 0 waiting")
	if page, err := replica.goLog(nil).Read(t.Context(), t.Name(), 0, 1); err != nil || page.Cursor != 2 {
		t.Errorf("one of two primaries gave %+v, %v", page, err)
	}
}
