package counters

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"
)

func readAll(in io.Reader, o Options) (rows []Row, err error) {
	r, err := NewReader(in, o)
	if err != nil {
		return nil, err
	}
	err = r.Each(func(row Row) error {
		if row.Err != nil {
			return fmt.Errorf("line %d: %w", row.Line, row.Err)
		}
		row.Line, row.Bytes, row.Warning, row.Guess, row.Identity = 0, 0, nil, nil, 0
		rows = append(rows, row)
		return nil
	})
	return rows, err
}

func expectRows(t *testing.T, text string, o Options, want string) {
	t.Helper()
	rows, err := readAll(iotest.OneByteReader(strings.NewReader(text)), o)
	var got []string
	for _, r := range rows {
		got = append(got, fmt.Sprintf("%s=%d", r.Key, r.Number))
	}
	if err != nil || strings.Join(got, " ") != want {
		t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
	}
}

var equivalentFiles = []string{
	"a,1200\nb,7",
	"\ufeffa,1200\r\nb,7\r\n",
	"a,1200\rb,7\r",
	"\xff\xfe" + strings.Join(strings.Split("a\t1200\r\nb\t7", ""), "\x00") + "\x00",
	"\xfe\xff\x00" + strings.Join(strings.Split("a,1200\nb,7", ""), "\x00"),
	"sep=;\nKey;Max Seq\na;1 200,00\nb;7\n;\n",
	" a | 1200 \n\n  \n b\u00a0| 7",
	"Counters of June\nExported,2026-06-01\n\nkey,max_seq\na,1200.0\nb,7.0\n,\n",
	"Counters of June\na,1200\nb,7\n",
	"maxSeq,conversationID\n1200,a\n7,b\n",
	"conversation_id,min_seq,max_seq,member_count\na,1,1200,3\nb,,7,\n",
	",key,seq\n0,a,1200\n1,b,7\n",
	"seq,slug\n1200,a\n7,b\n",
	"biz_tag,max_id,step,description\na,1200,2000,x\nb,7,2000,\n",
	"biz_tag,max_id,step,description\na,1200,2000,\nb,7,2000,x\n",
	"name,max_value\na,1200\nb,7\n",
	"slug,last_id\na,1200\nb,7\n",
	"room,position\na,1200\nb,7\n",
	"会话ID,最大序号\na,1200\nb,7\n",
	"\"key\", \"seq\",\n\"a\", \"1,200.00\",\n\"b\", \"7\",\n",
	"\ufeffkey,seq\na,1.200000e+03\nkey,seq\nb,7\n",
	"```\n| key | seq |\n|---|--:|\n| a | 1200 |\n| b | 7 |\n```\n",
}

func TestCommonFileLayoutsYieldSameRows(t *testing.T) {
	for _, text := range equivalentFiles {
		expectRows(t, text, Options{}, "a=1200 b=7")
	}
}

// Each test file is the unedited output of a database client (MariaDB 10.11, PostgreSQL 15 or
// SQLite 3). The file name gives the client and its options.
func TestReadsOutputOfDatabaseClients(t *testing.T) {
	paths, _ := filepath.Glob("testdata/*.txt")
	if len(paths) == 0 {
		t.Fatal("no fixtures")
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		expectRows(t, string(text), Options{}, "si_1_2=1200 群 7=9007199254740993 a,b;c=0 42=57")
	}
}

// The files are the unedited output of PostgreSQL 15 and MariaDB 10.11.
func TestReadsDatabaseSequenceListings(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("testdata/sequences/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	view := Options{KeyColumn: "sequencename", ValueColumn: "last_value"}
	expectRows(t, read("pg_sequences.txt"), view, "invoices=1200 orders=20")
	expectRows(t, read("pg_sequences.csv"), view, "invoices=1200 orders=20")
	expectRows(t, "schemaname,name,last_value\npublic,invoices,1200\n", Options{}, "invoices=1200")
	if rows, err := readAll(strings.NewReader(read("pg_sequences-unused.txt")), view); !strings.Contains(fmt.Sprint(err), `line 5: key "unused"`) {
		t.Errorf("a sequence without a number: got %v, %v", rows, err)
	}
	expectRows(t, read("mariadb-B.txt"), Options{}, "invoices=1000 orders=2")
	expectRows(t, read("mariadb-t.txt"), Options{}, "invoices=1000 orders=2")
	for name, want := range map[string]string{"pg_sequences-unused.txt": "would restart at 1", "mariadb-unnamed.txt": "which column has the key"} {
		if rows, err := readAll(strings.NewReader(read(name)), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, %v; want %q", name, rows, err, want)
		}
	}
}

// MySQL lists a table without such a column with NULL.
func TestNullInTheFirstRowDoesNotHideTheHeader(t *testing.T) {
	const table = "table_name,auto_increment\nlogs,NULL\norders,58\n"
	for options, want := range map[Options]string{{}: "pass --next-column 2", {NextColumn: "2"}: "line 2", {NextColumn: "auto_increment"}: "line 2"} {
		if rows, err := readAll(strings.NewReader(table), options); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, %v; want %q", options, rows, err, want)
		}
	}
}

func TestKeyIsBuiltFromSeveralColumns(t *testing.T) {
	const table = "Counters of June\nshop,year,seq\na,2030,5\na,2031,7\n"
	expectRows(t, table, Options{KeyColumn: "shop, year", KeySeparator: ":"}, "a:2030=5 a:2031=7")
	expectRows(t, table, Options{KeyColumn: "year,1", KeySeparator: "/"}, "2030/a=5 2031/a=7")
	expectRows(t, "a;2030;5", Options{KeyColumn: "1,2", ValueColumn: "3"}, "a2030=5")
	expectRows(t, "shop,year\na,2030", Options{KeyColumn: "shop,year", KeySeparator: ":", KeysOnly: true}, "a:2030=0")
	expectRows(t, "shop,year;seq\na,b;5", Options{KeyColumn: "shop,year"}, "a,b=5")
	for _, c := range []struct{ text, columns, want string }{
		{table, "shop,month", `key part "month"`},
		{table, "shop,", "which column has the key"},
		{table + "a,,9", "shop,year", `line 5: column 2 "year": the key is empty`},
		{table + "a,2032.0,9", "shop,year", "--key-format integer"},
	} {
		if rows, err := readAll(strings.NewReader(c.text), Options{KeyColumn: c.columns}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q by %s: got %v, %v; want %s", c.text, c.columns, rows, err, c.want)
		}
	}
}

func TestUnsupportedFormatsAreNamedInError(t *testing.T) {
	for text, want := range map[string]string{
		"-[ RECORD 1 ]\nid      | 42\nmax_seq | 5\n":          "psql -x",
		"*** 1. row ***\nid: 42\n":                            "one field per line",
		`{"key":"a","number":5}`:                              "JSON",
		"[{\"key\":\"a\",\"n\":5},\n{\"key\":\"b\",\"n\":6}]": "JSON",
		"┌───┬───┐\n│ a │ 5 │\n":                              "drawn table",
	} {
		if rows, err := readAll(strings.NewReader(text), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want %s", text, rows, err, want)
		}
	}
	expectRows(t, "{chat}:1,5", Options{}, "{chat}:1=5")
}

var ambiguousFiles = []struct {
	text    string
	line    int
	flag    string
	settled Options
	want    string
}{
	{"a;1.200", 1, "--decimal-mark", Options{DecimalMark: ","}, "a=1200"},
	{"a;1.000", 1, "--decimal-mark", Options{DecimalMark: "."}, "a=1"},
	{"a,\"1,200\"\nb,9", 1, "--decimal-mark", Options{DecimalMark: "."}, "a=1200 b=9"},
	{"a,1.2E+15", 1, "--round-up", Options{RoundUp: true}, "a=1300000000000000"},
	{"a,9007199254740992.0", 1, "--round-up", Options{RoundUp: true}, "a=9007199254741002"},
	{"key,number\n42.0,5", 2, "--key-format", Options{KeyFormat: "integer"}, "42=5"},
	{`"42.0","5"`, 1, "--key-format", Options{KeyFormat: "text"}, "42.0=5"},
	{`"-1,234,567",5`, 1, "--key-format", Options{KeyFormat: "integer"}, "-1234567=5"},
	{"1.38E+10,5", 1, "--key-format", Options{KeyFormat: "text"}, "1.38E+10=5"},
	{"'a',5", 1, "--key-format", Options{KeyFormat: "text"}, "'a'=5"},
	{"NULL\t5", 1, "--key-format", Options{KeyFormat: "text"}, "NULL=5"},
	{"a\\tb\\\\c\t5", 1, "--key-format", Options{KeyFormat: "escaped"}, "a\tb\\c=5"},
	{"a\u200b,5", 1, "--key-format", Options{KeyFormat: "text"}, "a\u200b=5"},
	{"a,1\nb,2\nTotal,3", 3, "--key-format", Options{KeyFormat: "text"}, "a=1 b=2 Total=3"},
	{"a|1\n\"b\"|2", 2, "--no-quotes", Options{NoQuotes: true}, `a=1 "b"=2`},
	{"a,1\n\"b,2\nc,3", 2, "--no-quotes", Options{NoQuotes: true}, `a=1 "b=2 c=3`},
	{"\"b,2\nc,3", 1, "--no-quotes", Options{NoQuotes: true}, `"b=2 c=3`},
	{"a|1\n\"b|2\nc\"|3", 2, "--no-quotes", Options{NoQuotes: true}, `a=1 "b=2 c"=3`},
	{"a,1\n\xc8\xba\xc1\xc4,5", 2, "--encoding", Options{Encoding: "gbk"}, "a=1 群聊=5"},
	{"a;1,200", 1, "--delimiter", Options{Delimiter: "comma"}, "a;1=200"},
	{"id,conversation_id,seq\n1,a,5", 1, "--key-column", Options{KeyColumn: "Conversation ID", ValueColumn: "seq"}, "a=5"},
	{"id,biz_type,begin_id,max_id\n1,a,1,5", 1, `2 "biz_type"`, Options{KeyColumn: "biz_type", ValueColumn: "max_id"}, "a=5"},
	{"id,slug,seq\n1,a,5", 1, "--key-column", Options{KeyColumn: "slug", ValueColumn: "3"}, "a=5"},
	{"user_id,group_id\n1,5", 1, "--key-column", Options{ValueColumn: "2"}, "1=5"},
	{"account,message_id\n1,5", 1, "--key-column", Options{ValueColumn: "message_id"}, "1=5"},
	{"max_seq,min_seq\n5,1", 1, "--key-column", Options{KeyColumn: "min_seq"}, "1=5"},
	{"5,a", 1, "--key-column 2", Options{KeyColumn: "2"}, "a=5"},
	{"key,seq,max_seq\na,1,5", 1, "--value-column", Options{KeyColumn: "1", ValueColumn: "max_seq"}, "a=5"},
	{"name,next_value,max_value\na,58,999999", 1, "--key-column", Options{KeyColumn: "1", NextColumn: "next_value"}, "a=57"},
	{"name,nextval,max_value\na,58,999999", 1, "--key-column", Options{KeyColumn: "1", NextColumn: "2"}, "a=57"},
	{"name,max_value,next_id\na,999999,1", 1, "--key-column", Options{KeyColumn: "1", NextColumn: "next_id"}, "a=0"},
	{"name,next_number,min_value,max_value\na,58,1,999999", 1, "--key-column", Options{KeyColumn: "1", NextColumn: "2"}, "a=57"},
	{"sequence_name,next_val\na,58", 1, "--value-column 2", Options{ValueColumn: "next_val"}, "a=58"},
	{"code,number_next\norders,432", 1, "--next-column 2", Options{NextColumn: "2"}, "orders=431"},
	{"TABLE_NAME\tAUTO_INCREMENT\na\t58", 1, "--next-column 2", Options{NextColumn: "auto_increment"}, "a=57"},
	{"name,now_value,max_value\na,57,999999", 1, "--value-column", Options{KeyColumn: "1", ValueColumn: "2"}, "a=57"},
	{"name,stand,max_value\na,57,999999", 1, "--value-column", Options{KeyColumn: "1", ValueColumn: "stand"}, "a=57"},
	{"name,position,max_seq\na,57,999999", 1, "--value-column", Options{KeyColumn: "1", ValueColumn: "2"}, "a=57"},
	{"name,min_value,max_value\na,1,999999", 1, "--value-column", Options{ValueColumn: "3"}, "a=999999"},
	{"key,min_seq\na,5", 1, "--value-column", Options{ValueColumn: "2"}, "a=5"},
	{"key,member_count\na,5", 1, "--value-column", Options{ValueColumn: "2"}, "a=5"},
	{"slug,owner_id,last_seq\na,7001,5", 1, "--key-column", Options{KeyColumn: "slug", ValueColumn: "last_seq"}, "a=5"},
	{"conversation_id,last_message_id,message_count\na,99,5", 1, "--value-column", Options{KeyColumn: "1", ValueColumn: "3"}, "a=5"},
	{"max_seq,updated_at\n5,2026-03-01", 1, "--key-column", Options{KeyColumn: "2"}, "2026-03-01=5"},
	{"max_seq,status\n5,open", 1, "--key-column", Options{KeyColumn: "2"}, "open=5"},
	{"room,owner_id\na,5", 1, "--value-column", Options{ValueColumn: "2"}, "a=5"},
	{",id,seq\na,7,5", 1, "--key-column", Options{KeyColumn: "1", ValueColumn: "3"}, "a=5"},
	{"room,last_message_id\na,1834412345678901248", 2, "--value-column 2", Options{ValueColumn: "2"}, "a=1834412345678901248"},
	{"room,seen\na,1798761600", 2, "--value-column 2", Options{ValueColumn: "2"}, "a=1798761600"},
	{"a\x00,\x005\x00", 1, "--encoding", Options{Encoding: "utf-16le"}, "a=5"},
	{"a,1,5", 1, "--value-column", Options{KeyColumn: "1", ValueColumn: "3"}, "a=5"},
	{"foo,bar\na,5", 1, "--skip-lines 1", Options{SkipLines: 1}, "a=5"},
	{"Rows,1\nkey,seq\na,5", 1, "--skip-lines 1", Options{SkipLines: 1}, "a=5"},
}

func TestErrorForAmbiguousInputShowsLineAndSuggestsFlag(t *testing.T) {
	for _, c := range ambiguousFiles {
		rows, err := readAll(strings.NewReader(c.text), Options{})
		if err == nil || !strings.HasPrefix(err.Error(), fmt.Sprint("line ", c.line)) || !strings.Contains(err.Error(), c.flag) {
			t.Errorf("%q: got %v, %v; want line %d and %s", c.text, rows, err, c.line, c.flag)
		}
		expectRows(t, c.text, c.settled, c.want)
	}
}

func TestErrorForMalformedRowNamesItsCause(t *testing.T) {
	for text, want := range map[string]string{
		"a,1\n\"b,2\nc,3": "not closed before the end of the input",
		"a,1\n\"b,2\n" + strings.Repeat("c,3\n", MaxRowBytes/4): "not closed within the limit of 1 MiB",
		"a,1\nb\nc,3":     "add the missing ones",
		"a,1\nb,c,2\nd,3": "quote text that contains a comma",
	} {
		if _, err := readAll(strings.NewReader(text), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: got %v, want %q", text, err, want)
		}
	}
}

func TestInvalidRowsCauseErrorInsteadOfBeingSkipped(t *testing.T) {
	for text, want := range map[string]string{
		"": "no data rows", "key,seq\n": "no data rows", "PK\x03\x04\x9c": "workbook",
		"a,12OO\nb,1": "line 1", "user,NULL\nb,1": "line 1", "a,\nb,1": "line 1", "a\nb,1": "line 1", "a 5\nb,1": "line 1",
		"room b,\nb,1": "line 1", "a;5\nb,1\nc,1": "line 1", "a,-1": "line 1", "a,1.5": "line 1", "a,9223372036854775808": "line 1",
		"a;5\nkey,seq\nb,1": "line 1", "a,5\nkey,min_seq,seq\nb,1,2": "line 1",
		"a,1\nb,1,200": "line 2", "key,seq,note\na,1,200,": "line 2", "a,1\n,5": "line 2", "a,1\nb": "line 2", "a,1\nb,1e99": "line 2",
	} {
		if rows, err := readAll(strings.NewReader(text), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want %q", text, rows, err, want)
		}
	}
}

func TestDamagedTablesAreRefused(t *testing.T) {
	const table = " id | seq\n----+-----\n a  |   5\n b  | 1200\n(2 rows)\n\n"
	expectRows(t, table+table, Options{}, "a=5 b=1200 a=5 b=1200")
	expectRows(t, strings.TrimSpace(table), Options{}, "a=5 b=1200")
	for text, want := range map[string]string{
		table[:strings.Index(table, "200")]:                    "line 4: the table ends in the middle of a line",
		strings.Replace(table, " a  |   5\n", "", 1):           "line 4: the footer counts 2 rows, but the table has 1",
		"id|seq\na|5\n(3 rows)\n":                              "counts 3 rows",
		"+---+---+\n| a | 5 |\n+---+---+\n2 rows in set (0 s)": "counts 2 rows",
	} {
		if rows, err := readAll(strings.NewReader(text), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want %q", text, rows, err, want)
		}
	}
}

func TestOversizedRowIsRefusedWithoutReadingIt(t *testing.T) {
	for _, filler := range []string{"x", strings.Repeat("x", 999) + "\n"} {
		in := strings.NewReader("a,1\n\"" + strings.Repeat(filler, 4*MaxRowBytes/len(filler)))
		if _, err := readAll(in, Options{}); err == nil || !strings.Contains(err.Error(), "line 2") || in.Len() < 2*MaxRowBytes {
			t.Errorf("%v, with %d bytes unread", err, in.Len())
		}
	}
}

func TestReaderParsesKeyListsWithoutNumbers(t *testing.T) {
	expectRows(t, "\ufeffkey\r\na,b\n\n\" c\nd\"\n42.0\n", Options{KeysOnly: true}, "key=0 a,b=0  c\nd=0 42.0=0")
	expectRows(t, "n\tid\n1\ta\n2\tid\n", Options{KeysOnly: true, KeyColumn: "id"}, "a=0 id=0")
	expectRows(t, "a,1\nb,2\n", Options{KeysOnly: true, KeyColumn: "1"}, "a=0 b=0")
	expectRows(t, "\"\"\na\n", Options{KeysOnly: true}, "=0 a=0")
	rows, err := readAll(strings.NewReader("key,field\nh,f\nh,\"\"\n\"\",\n"), Options{KeysOnly: true})
	if want := []Row{{Key: "h", Field: "f", IsField: true}, {Key: "h", IsField: true}, {}}; err != nil || !slices.Equal(rows, want) {
		t.Errorf("hash fields: got %+v, %v; want %+v", rows, err, want)
	}
}

func expectRoundTrip(t *testing.T, rows []Row) string {
	t.Helper()
	var file bytes.Buffer
	w := NewWriter(&file, slices.ContainsFunc(rows, func(r Row) bool { return r.IsField }), false)
	for _, row := range rows {
		w.Write(row)
	}
	w.Flush()
	text, o := file.String(), Options{}
	if !utf8.ValidString(text) {
		o.Encoding = binaryEncoding
	}
	if got, err := readAll(&file, o); err != nil || !slices.Equal(got, rows) {
		t.Fatalf("%q: got %+v, %v; want %+v", text, got, err, rows)
	}
	return text
}

func TestKeysThatLookLikeSpreadsheetFormulasAreEscaped(t *testing.T) {
	got := expectRoundTrip(t, []Row{{Key: "=1+1"}, {Key: "'=1"}, {Key: "@a"}, {Key: "-100"}, {Key: "a"}})
	if want := "key,number\n\"'=1+1\",0\n\"''=1\",0\n\"'@a\",0\n-100,0\na,0\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzReader(f *testing.F) {
	for _, text := range equivalentFiles {
		f.Add(text, uint8(0))
	}
	for i, c := range ambiguousFiles {
		f.Add(c.text, uint8(i))
	}
	f.Fuzz(func(t *testing.T, text string, options uint8) {
		for _, o := range []Options{{}, {KeysOnly: true}, {KeysOnly: true, KeyColumn: "key"}, ambiguousFiles[int(options)%len(ambiguousFiles)].settled} {
			if rows, err := readAll(strings.NewReader(text), o); err == nil {
				expectRoundTrip(t, rows)
			}
		}
	})
}

func FuzzRoundTrip(f *testing.F) {
	for _, key := range []string{"", "key", "42.0", " a ", "a\r\nb", `"`, "\ufeffa", "\xac\xed\x00", "NULL", "Total", "'5", "'-5", "1;2\n3;4\n5;6", strings.Repeat("\nx", 300)} {
		f.Add(key, "field", uint64(7))
	}
	f.Fuzz(func(t *testing.T, a, b string, bits uint64) {
		n := int64(bits >> 1)
		expectRoundTrip(t, []Row{{Key: a, Number: n}, {Key: a, Number: n}, {Key: b}})
		expectRoundTrip(t, []Row{{Key: a}, {Key: b, Field: a, IsField: true, Number: n}})
	})
}
