package logtest

import (
	"database/sql"
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/client/msglog"
)

// addedColumns runs the cases twice. The second time, the table has a column for each word of the
// statements that they sent the first time.
func (d Database) addedColumns(t *testing.T) {
	counted := &counter{driver: d.Open(t).Driver(), source: d.Source}
	db := sql.OpenDB(counted)
	defer db.Close()
	var columns []string
	for _, name := range []string{"none", "all"} {
		d.recreateTable(t, db, columns)
		t.Run(name, func(t *testing.T) {
			d.runCases(t, db)
			t.Run("one query follows many conversations", d.followMany)
			t.Run("large messages arrive in bounded reads", d.largeMessages)
			t.Run("a batch keeps each body", d.SharedBodies)
		})
		texts := "column1 column2 column3 column4 column5 place bytes" // The last three tests have pools of their own.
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
