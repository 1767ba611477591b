package msglog_test

import (
	"database/sql"
	"fmt"
	"strings"

	"github.com/lib/pq"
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
