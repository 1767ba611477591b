package counters

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

// readNames returns the keys of a file, and the first guess or error.
func readNames(text, format string) (names []string, problem error) {
	r, err := NewReader(strings.NewReader(text), Options{KeyFormat: format})
	if err != nil {
		return nil, err
	}
	err = r.Each(func(row Row) error {
		if names = append(names, row.Key); row.Err != nil {
			return row.Err
		}
		return row.Guess
	})
	return names, err
}

var mysqlEscapes = strings.NewReplacer(`\`, `\\`, "\t", `\t`, "\n", `\n`, "\x00", `\0`)

func csvQuote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// psqlQuote quotes a name only where psql --csv does.
func psqlQuote(name string) string {
	if strings.ContainsAny(name, "\",\r\n") {
		return csvQuote(name)
	}
	return name
}

func TestExportedNamesAreReadExactlyOrReported(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		random := testenv.Rand(rapid.Uint64().Draw(t, "seed"), 1)
		for range 20 {
			names := testenv.OddName(random, 1+random.IntN(3))
			for _, export := range []struct {
				delimiter string
				write     func(string) string
				// format must give the names. Any other may instead report a problem.
				format string
			}{{"\t", mysqlEscapes.Replace, escapedKeys}, {",", csvQuote, textKeys}, {",", psqlQuote, "none"}} {
				text := "conversation" + export.delimiter + "last_seq\n"
				for _, name := range names {
					text += export.write(name) + export.delimiter + "5\n"
				}
				for _, format := range []string{"", textKeys, escapedKeys} {
					if format == escapedKeys && export.format == "none" {
						continue // Nothing in such a file contradicts the flag.
					}
					got, err := readNames(text, format)
					if err == nil && !slices.Equal(got, names) || err != nil && format == export.format {
						t.Fatalf("%q as %q: got %q, %v; want %q", text, format, got, err, names)
					}
				}
			}
		}
	})
}

func TestGuessNamesTheKeyAndTheRemedy(t *testing.T) {
	const aligned = " key | seq\n-----+----\n"
	for _, c := range []struct{ text, format, key, remedy string }{
		{"sales ,7\n", textKeys, `"sales "`, "--blanks keep"},
		{"a\t1\nteam\u3000\t7\n", textKeys, `"team\u3000"`, "--key-format escaped"},
		{"a,1\n\ufeffb,7\n", textKeys, `"\ufeffb"`, "concatenated"},
		{"a\t1\n\rb\t7\n", "", `"\rb"`, "--key-format escaped"},
		{`CORP\\ann` + "\t7\n", textKeys, `CORP\\ann`, "--key-format escaped"},
		{`"a b",7` + "\n", escapedKeys, `"a b"`, "--key-format text"},
		{"#HELP!\t7\n", "", "#HELP!", "--key-format escaped"},
		{`\N` + "\t7\n", escapedKeys, `\N`, "remove it"},
		{aligned + "  hr |   7\n", textKeys, "  hr ", "--blanks trim"},
		{aligned + " hr  |   7\n", "", `"hr"`, "export CSV, or pass --blanks trim"},
		{" seq | key\n-----+----\n   7 | hr \n", "", `"hr"`, "export CSV, or pass --blanks trim"},
	} {
		if _, err := readNames(c.text, c.format); !strings.Contains(fmt.Sprint(err), c.key) || !strings.Contains(fmt.Sprint(err), c.remedy) {
			t.Errorf("%q: got %v, want %s and %s", c.text, err, c.key, c.remedy)
		}
	}
	for text, format := range map[string]string{
		aligned + " abc |   1\n   7 |   2\n": "", "a, 1\r\n\r\nb, 2\r\n": "", "a,1\r\rb,2\r": "", "a\t1\rb\t2\r": escapedKeys,
		"key , seq\na , 1\nb , 2\n": "", `CORP\ann` + "\t1\nb\t2\n": textKeys, "a\t1\r\nb\t2\r\n": escapedKeys,
	} {
		if names, err := readNames(text, format); err != nil || len(names) != 2 {
			t.Errorf("%q is harmless, but gives %q, %v", text, names, err)
		}
	}
}

// PostgreSQL's FORCE_QUOTE quotes the numbers too, so the row fails before its key is in doubt.
func TestQuotedCSVWithMySQLsKeyFormatNamesTheRightOne(t *testing.T) {
	_, err := readNames("conversation,last_seq\n\"a\",\"2\"\n", escapedKeys)
	if !strings.Contains(fmt.Sprint(err), "pass --key-format text") {
		t.Error(err)
	}
}

func TestBlanksAreKeptOrTrimmedAsTheUserSays(t *testing.T) {
	const text = "sales ,7\n\" hr\",4\n"
	expectRows(t, text, Options{Blanks: keepBlanks}, "sales =7  hr=4")
	expectRows(t, text, Options{Blanks: trimBlanks}, "sales=7  hr=4")
}

func TestPaddingOfATableIsNeverKept(t *testing.T) {
	for blanks, refused := range map[string]bool{keepBlanks: true, trimBlanks: false} {
		r, err := NewReader(strings.NewReader(" key | seq\n-----+----\n abc |   1\n"), Options{Blanks: blanks})
		testenv.Must(t, err)
		if err := r.Each(func(row Row) error { return row.Guess }); (err != nil) != refused {
			t.Errorf("--blanks %s: %v", blanks, err)
		}
	}
}
