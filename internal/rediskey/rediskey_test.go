package rediskey

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestCounterNamesMatchGoldenFile(t *testing.T) {
	g := testenv.OpenGolden(t, "names")
	g.Check("plain", Name([]byte("im:seq:7")))
	g.Check("empty", Name(nil))
	g.Check("binary", Name([]byte("im:\xac\xed\x00\x05room")))
	g.Check("long", Name([]byte(strings.Repeat("群", 50))))
	g.Check("field", FieldName([]byte("rooms"), []byte("7")))
}

func TestDistinctKeysHaveDistinctCounters(t *testing.T) {
	db, err := Databases{}.Select(0, terms.DefaultSpaces())
	if err != nil {
		t.Fatal(err)
	}
	seen := map[terms.Key]bool{}
	check := func(c Counter, err error) {
		t.Helper()
		if err != nil || seen[c.Key] {
			t.Errorf("%q is refused or shared: %v", c.Text, err)
		}
		seen[c.Key] = true
	}
	long := strings.Repeat("x", MaxBytes-1)
	texts := []string{"", "a", "b", "ab", "a#", "a#b", "7", "07", "4294967296", "\xff", "\xfe", long + "1", long + "2"}
	for _, key := range texts {
		check(db.Key([]byte(key)))
		for _, field := range texts {
			check(db.Field([]byte(key), []byte(field)))
		}
	}
	if _, err := db.Key([]byte(long + "12")); err == nil {
		t.Error("a key above the limit was accepted")
	}
}

func TestRedisDatabaseNumbersMapToConfiguredSpaces(t *testing.T) {
	dbs, err := ParseDatabases([]string{"3=uid+conv", "4 = uid", "5=nowhere", "6=conv+conv"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		db        int
		key, want string
	}{
		{0, "7", "in uid"}, {0, "13800000000", "in conv"}, {1, "7", "seqctl redis map 1=conv"}, {2, "7", "out of range"},
		{3, "7", "in uid"}, {3, "a", "in conv"}, {4, "a", "not an integer"}, {5, "a", "unknown space"}, {6, "a", "two spaces"},
	} {
		var counter Counter
		db, err := dbs.Select(c.db, terms.DefaultSpaces())
		if err == nil {
			counter, err = db.Key([]byte(c.key))
		}
		if err == nil && "in "+counter.Space.Name != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %+v, %v", c, counter, err)
		}
	}
	for _, bad := range [][]string{{"3"}, {"x=uid"}, {"-1=uid"}, {"3=a+b+c"}, {"3=uid", "3=conv"}} {
		if _, err := ParseDatabases(bad); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func TestDefaultDatabasesShareNoSpace(t *testing.T) {
	spaces := append(terms.DefaultSpaces(), terms.Space{ID: 3, Name: "chat", Kind: terms.KindName})
	for _, c := range []struct {
		dbs    Databases
		served [4]bool
	}{
		{nil, [4]bool{true, false, true, false}},
		{Databases{0: {"uid", "chat"}}, [4]bool{true, false, false, false}},
		{Databases{1: {"conv"}, 3: {"uid"}}, [4]bool{true, true, true, true}},
	} {
		for n, served := range c.served {
			if _, err := c.dbs.Select(n, spaces); (err == nil) != served {
				t.Errorf("database %d with %v: %v", n, c.dbs, err)
			}
		}
	}
}
