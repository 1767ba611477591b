package logtest

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
)

// addedColumns runs the cases twice. The second time, the table has a column for each word of the
// statements that they sent the first time.
func (d Database) addedColumns(t *testing.T) {
	db, counted := d.openCounted(t)
	var columns []string
	for _, name := range []string{"none", "all"} {
		d.recreateTable(t, db, columns)
		t.Run(name, func(t *testing.T) {
			d.runCases(t, db)
			t.Run("one query follows many conversations", d.followMany)
			t.Run("large messages arrive in bounded reads", d.largeMessages)
			t.Run("a batch keeps each body", d.SharedBodies)
		})
		texts := "column1 column2 column3 column4 column5 place bytes payload0 own0" // The last three tests have pools of their own.
		for text := range counted.texts.Range {
			texts += fmt.Sprint(" ", text)
		}
		columns = ColumnsNamedAfter(d.Dialect, texts)
	}
}

var (
	quotedText = regexp.MustCompile(`'[^'\n]*'`)
	word       = regexp.MustCompile(`\b[a-z_][a-z_0-9]*\b`)
)

// ColumnsNamedAfter returns a column definition for each lower-case word of some SQL, apart from the table's own columns.
func ColumnsNamedAfter(dialect msglog.Dialect, statements string) (columns []string) {
	format := `"%s" BIGINT`
	if dialect == msglog.MySQL {
		format = "`%s` BIGINT"
	}
	own := []string{"conversation", "seq", "last_seq", "created_ms", "message_id", "body"}
	words := word.FindAllString(quotedText.ReplaceAllString(statements, ""), -1)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(words))) {
		if !slices.Contains(own, name) {
			columns = append(columns, fmt.Sprintf(format, name))
		}
	}
	return columns
}

// OwnColumns replaces the table with one that has columns of several types. It checks that they survive every way of
// appending and reading, and that Config.Visible hides rows only from the calls that it should.
func (d Database) OwnColumns(t *testing.T) {
	db := d.Open(t)
	types := map[msglog.Dialect][]string{
		msglog.PostgreSQL: {`"user" TEXT`, "target BIGINT", "extra JSONB", "device UUID"},
		msglog.MySQL:      {"`user` TEXT CHARACTER SET utf8mb4", "target BIGINT", "extra JSON", "device CHAR(36)"},
		msglog.SQLite:     {"user TEXT", "target BIGINT", "extra TEXT", "device TEXT"},
	}[d.Dialect]
	var version string
	if db.QueryRow("SELECT VERSION()").Scan(&version) == nil && strings.Contains(version, "MariaDB") {
		types[3] = "device UUID"
	}
	d.recreateTable(t, db, types)
	ctx, numbers := t.Context(), newNumbers(t)
	cfg := msglog.Config{
		Dialect: d.Dialect, Numbers: numbers, Space: "conv", Table: "messages", Grace: 20 * time.Millisecond, ShareTransactions: true,
		Columns: []string{"user", "target", "extra", "device"}, Visible: "target IS NULL",
	}
	log, err := msglog.New(db, cfg)
	must(t, err)
	all := map[string]string{"user": `{"a\", NULL} '?$1é😀`, "extra": `{"a": 1}`, "device": "5e951d00-7a3c-4b6e-9f12-c84d0b7e2a65"}
	large := map[string]string{"user": strings.Repeat("x", 40_000)}
	var entries []msglog.Entry
	for i, columns := range []map[string]string{all, nil, {"user": "NULL"}, {"target": "1"}, {"user": ""}, large, all, {"target": "2", "user": "b"}} {
		entries = append(entries, msglog.Entry{Conversation: "room", ID: fmt.Sprint(i), Body: []byte("x"), Columns: columns})
	}
	for _, part := range [][]msglog.Entry{entries[:1], entries[1:3], entries[:7], entries[7:]} {
		_, err := log.AppendBatch(ctx, part)
		must(t, err)
	}
	check := func(call string, messages []msglog.Message, err error, want string) {
		t.Helper()
		got := ""
		for _, m := range messages {
			i, _ := strconv.Atoi(m.ID)
			if got += m.ID; !maps.Equal(m.Columns, entries[i].Columns) || string(m.Body) != "x" {
				t.Errorf("%s: message %d has %.80q and %q", call, i, m.Columns, m.Body)
			}
		}
		if err != nil || got != want {
			t.Fatalf("%s: got %q, %v; want %q", call, got, err, want)
		}
	}
	page, err := log.Read(ctx, "room", 0, 100)
	check("Read", page.Messages, err, "01234567")
	end := page.Cursor
	page, err = log.Tail(ctx, "room", 3)
	if check("Tail", page.Messages, err, "456"); page.Cursor != end {
		t.Errorf("Tail has the cursor %d, want %d", page.Cursor, end)
	}
	page, err = log.Before(ctx, "room", page.Messages[0].Seq, 2)
	check("Before", page.Messages, err, "12")
	latest, err := log.Latest(ctx, []string{"room", "empty"})
	check("Latest", slices.Collect(maps.Values(latest)), err, "6")
	unread, err := log.Unread(ctx, map[string]int64{"room": 1})
	must(t, err)
	capped, err := log.UnreadUpTo(ctx, map[string]int64{"room": 1}, 100)
	if err != nil || unread["room"] != 5 || capped["room"] != 5 {
		t.Errorf("the unread counts are %v and %v, %v", unread, capped, err)
	}
	gateway, err := log.NewGateway(ctx, numbers, func(err error) { t.Error(err) })
	must(t, err)
	defer gateway.Close()
	s, err := gateway.Add("room", 0)
	must(t, err)
	var pushed []msglog.Message
	for err == nil && len(pushed) < len(entries) {
		page, err = s.Next(ctx)
		pushed = append(pushed, page.Messages...)
	}
	check("a gateway", pushed, err, "01234567")
	must(t, log.Purge(ctx, "room", 2))
	page, err = log.Before(ctx, "room", pushed[4].Seq, 5)
	if check("Before a purge", page.Messages, err, "2"); !page.Purged {
		t.Error("Before does not report the purge")
	}

	for _, columns := range []map[string]string{{"sender": "a"}, {"user": "\xe2"}} {
		_, err = log.AppendBatch(ctx, []msglog.Entry{{Conversation: "room", ID: "a", Columns: columns}})
		if !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("the columns %q: got %v", columns, err)
		}
	}
	for _, columns := range [][]string{{"a b"}, {"seq"}, {"a", "A"}, {"column2"}} {
		if _, err := msglog.New(db, msglog.Config{Dialect: d.Dialect, Columns: columns, Table: "messages"}); err == nil {
			t.Errorf("the columns %q were accepted", columns)
		}
	}
	if _, err := msglog.New(db, msglog.Config{Dialect: d.Dialect, Visible: "target = ?", Table: "messages"}); err == nil {
		t.Error("a condition with a placeholder was accepted")
	}
	cfg.Columns = []string{"absent"}
	log, err = msglog.New(db, cfg)
	must(t, err)
	if _, err := log.Latest(ctx, []string{"room"}); err == nil || !strings.Contains(err.Error(), "Config.Columns") {
		t.Errorf("a column that the table lacks: got %v", err)
	}
}
