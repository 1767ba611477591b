package msglog_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/lib/pq"

	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
)

func (r sqlRoom) longLists() {
	r = r.connect("search_path=lists")
	r.exec("CREATE SCHEMA lists;" + functionsFile(r.T))
	connector, err := pq.NewConnector(r.source)
	must(r, err)
	warned := false
	db := sql.OpenDB(pq.ConnectorWithNoticeHandler(connector, func(notice *pq.Error) {
		warned = warned || strings.Contains(notice.Message, "pass fewer")
	}))
	defer db.Close()
	r.q = db
	for _, rooms := range []int{5000, 5001} {
		lists := strings.NewReplacer(
			"ROOMS", fmt.Sprintf("ARRAY(SELECT '%d-' || generate_series(1, %[1]d))", rooms),
			"ONES", fmt.Sprintf("array_fill(1, '{%d}')", rooms))
		for _, call := range []string{
			"append_many(ROOMS, ONES, 'm', '') WHERE outcome = 'stored'",
			"unread(ROOMS, ONES)", "latest(ROOMS)", "follow_many(ROOMS, ONES, ONES, ONES)",
		} {
			warned = false
			r.yields("(SELECT count(*) FROM lists.msglog_"+lists.Replace(call)+")", fmt.Sprintf("(%d)", rooms))
			if warned != (rooms > 5000) {
				r.Errorf("%s with %d rooms: warned is %v", call, rooms, warned)
			}
		}
	}
}

// The statement does not use the call's context, and occupies the pool's only connection.
func (r sqlRoom) slowCallbackStatement() {
	db := logtest.Database{Driver: "postgres", Source: r.source}.Open(r.T)
	db.SetMaxOpenConns(1)
	log, err := msglog.New(db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: &jumpyCounter{}, Space: "conv", Table: "messages"})
	must(r, err)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	var slept error
	_, err = log.AppendWith(ctx, r.Name(), "a", nil, func(tx *sql.Tx, _ int64) error {
		time.AfterFunc(500*time.Millisecond, cancel)
		_, slept = tx.Exec("SELECT pg_sleep(60)")
		return slept
	})
	if slept == nil || err == nil {
		r.Errorf("the statement got %v, and the call %v", slept, err)
	}
}
