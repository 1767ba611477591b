package redis

import (
	"context"
	"strconv"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
)

func (c *client) key(text []byte) (*terms.Space, terms.Key, error) {
	counter, err := c.counter(scope{}, text)
	return counter.Space, counter.Key, err
}

func TestDatabase0AcceptsUIDsAndNames(t *testing.T) {
	spaces := terms.DefaultSpaces()
	name := func(text string) terms.Key {
		k, err := spaces[1].NameKey(text)
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	for text, c := range map[string]struct {
		in0, in1 terms.Key
		refused  string
	}{
		"0":                    {in0: terms.Key{Space: 1}},
		"42":                   {in0: terms.Key{Space: 1, Hi: 42}},
		"4294967295":           {in0: terms.Key{Space: 1, Hi: 4294967295}},
		"4294967296":           {in0: name("4294967296")},
		"18446744073709551615": {in0: name("18446744073709551615")},
		"18446744073709551616": {in0: name("18446744073709551616")},
		"99999999999999999999": {in0: name("99999999999999999999")},
		"042":                  {in0: name("042")},
		"00":                   {in0: name("00")},
		"-1":                   {in0: name("-1")},
		"+1":                   {in0: name("+1")},
		"1.5":                  {in0: name("1.5")},
		" 1":                   {in0: name(" 1")},
		"im:seq:channel:7":     {in0: name("im:seq:channel:7")},
		"":                     {in0: name(string(rediskey.Name(nil)))},
	} {
		c0 := &client{s: &Server{cfg: Config{Spaces: terms.DefaultSpaces, Databases: rediskey.Databases{1: {"conv"}}}}}
		_, k, err := c0.key([]byte(text))
		if k != c.in0 || (err == nil) != (c.refused == "") || err != nil && !strings.Contains(err.Error(), c.refused) {
			t.Errorf("%q is %v, %v; want %v %s", text, k, err, c.in0, c.refused)
		}
		if _, k, err = (&client{s: c0.s, space: 1}).key([]byte(text)); text != "" && (k != name(text) || err != nil) {
			t.Errorf("%q on database 1 is %v, %v", text, k, err)
		}
	}
}

func TestIntegerKeysWorkWhenClusterHasNoSpaceForStringKeys(t *testing.T) {
	s := &Server{cfg: Config{Spaces: func() []terms.Space { return terms.DefaultSpaces()[:1] }}}
	if _, _, err := (&client{s: s}).key([]byte("042")); err == nil || !strings.Contains(err.Error(), `uid "042" is not an integer in [0, 4294967295]`) {
		t.Error(err)
	}
	if _, k, err := (&client{s: s}).key([]byte("42")); k.Hi != 42 || err != nil {
		t.Errorf("%v %v", k, err)
	}
}

func FuzzDecimal(f *testing.F) {
	for _, s := range []string{"0", "01", "18446744073709551615", "18446744073709551616", "20000000000000000000", "-1", "a"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		want, err := strconv.ParseUint(s, 10, 64)
		common := err == nil && strconv.FormatUint(want, 10) == s
		if n, ok := rediskey.Decimal([]byte(s)); ok != common || ok && n != want {
			t.Errorf("%q is %d, %v", s, n, ok)
		}
	})
}

func TestDatabasesMappedToOneSpaceShareCounters(t *testing.T) {
	s, _ := start(t, withDatabase1)
	ctx := context.Background()
	zero, one := newClient(t, s, goredis.Options{}), newClient(t, s, goredis.Options{DB: 1})
	for i, c := range []*goredis.Client{zero, one, zero} {
		if v, err := c.Incr(ctx, "room:1").Result(); v != int64(i+1) || err != nil {
			t.Errorf("%d %v", v, err)
		}
	}
	if v, err := zero.MGet(ctx, "room:1", "1", "5000").Result(); err != nil || v[0] != "3" || v[1] != nil || v[2] != "77" {
		t.Errorf("%v %v", v, err)
	}
}
