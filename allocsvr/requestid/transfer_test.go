package requestid

import (
	"encoding/hex"
	"math"
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestNewOwnerDeduplicatesImportedRequestIDs(t *testing.T) {
	from, to := newFixture(t, 0), newFixture(t, 0)
	for i := range uint64(500) {
		from.want(uid(0), reqID(i), 1, start+i*minute/10, terms.Seq(i+1), false)
	}
	now := uint64(start + 50*minute)
	e, err := from.table.export(0, now, math.MaxInt)
	if err != nil {
		t.Fatal(err)
	}
	if n := len(e.Entries); n < 200 || n > 201 {
		t.Fatalf("%d entries are exported, of 20 minutes", n)
	}
	for range 2 { // Import is idempotent
		if err := to.table.Import(0, e, now); err != nil {
			t.Fatal(err)
		}
	}
	if since := to.table.Since(0, 1, now); since != now-20*minute {
		t.Fatalf("since %d minutes ago", (now-since)/minute)
	}
	for i := range uint64(500) {
		o, err := to.table.Begin(0, uid(0), reqID(i), 1, now)
		if err != nil {
			t.Fatal(err)
		}
		if hit := o.Kind == Hit && o.First == terms.Seq(i+1); hit != (start+i*minute/10 >= now-20*minute) {
			t.Fatalf("request %d: %+v", i, o)
		}
		if o.Token != nil {
			o.Token.Abort()
		}
	}
	to.restart()
	to.want(uid(0), reqID(499), 1, now, 500, true)
}

func TestLateImportDoesNotChangeReportedCacheStartTime(t *testing.T) {
	from, to := newFixture(t, 0), newFixture(t, 0)
	from.want(uid(0), reqID(1), 1, start, 1, false)
	e, _ := from.table.export(0, start+minute, math.MaxInt)
	to.want(uid(0), reqID(2), 1, start+2*minute, 1, false)
	if err := to.table.Import(0, e, start+3*minute); err != nil {
		t.Fatal(err)
	}
	if since := to.table.Since(0, 1, start+3*minute); since != start+2*minute {
		t.Fatal(since - start)
	}
	to.want(uid(0), reqID(1), 1, start+3*minute, 1, true)
}

func TestImportIntoFullCacheShortensRetention(t *testing.T) {
	from, to := newFixture(t, 0), newFixture(t, 2*pageEntries)
	for i := range uint64(5 * pageEntries) {
		from.want(uid(0), reqID(i), 1, start+i, terms.Seq(i+1), false)
	}
	now := uint64(start + minute)
	e, _ := from.table.export(0, now, math.MaxInt)
	if err := to.table.Import(0, e, now); err != nil {
		t.Fatal(err)
	}
	since := to.table.Since(0, 1, now)
	to.restart()
	if again := to.table.Since(0, 1, now); again != since {
		t.Fatalf("since +%d, after a death +%d", since-start, again-start)
	}
	for i := range uint64(5 * pageEntries) {
		o, err := to.table.Begin(0, uid(0), reqID(i), 1, now)
		if err != nil {
			t.Fatal(err)
		}
		if o.Kind != Hit && start+i >= since {
			t.Fatalf("request %d is forgotten, promised since +%d", i, since-start)
		}
		if o.Token != nil {
			o.Token.Abort()
		}
	}
}

func TestDecodeExportRejectsInvalidInput(t *testing.T) {
	good := Export{Since: start, Entries: []Entry{{Digest: Digest{1, 2}, First: 3, Count: 4, At: start, AfterGap: true}}}.Append(nil)
	for what, b := range map[string][]byte{
		"nothing": nil, "short": good[:10], "cut": good[:len(good)-1],
		"flipped":  append([]byte{exportVersion}, append([]byte{good[1] ^ 1}, good[2:]...)...),
		"version":  append([]byte{9}, good[1:]...),
		"no count": Export{Entries: []Entry{{Digest: Digest{1, 2}, First: 3, At: start}}}.Append(nil),
		"no first": Export{Entries: []Entry{{Digest: Digest{1, 2}, Count: 1, At: start}}}.Append(nil),
	} {
		if _, err := DecodeExport(b); err == nil {
			t.Errorf("%s is taken", what)
		}
	}
}

// Nodes of two releases exchange these bytes during a rolling upgrade.
func TestExportKeepsItsEncoding(t *testing.T) {
	const want = "03070000000000000001000000000000000100000000000000020000000000000003000000000000000400000008000000000000000500f87db3b7"
	e := Export{Since: 7, Entries: []Entry{{Digest: Digest{1, 2}, First: 3, Count: 4, At: 8, Space: 5}}}
	if got := hex.EncodeToString(e.Append(nil)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	withKey, _ := hex.DecodeString("03070000000000000000000000010000000100020000000000000003000000000000000d2ef18c")
	if _, err := DecodeExport(withKey); err == nil {
		t.Error("an export with a list of keys is taken")
	}
}

func FuzzDecodeExport(f *testing.F) {
	f.Add(Export{}.Append(nil))
	f.Add(Export{Since: start, Entries: []Entry{{Digest: Digest{1, 2}, First: 3, Count: 4, At: start, AfterGap: true}}}.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := DecodeExport(b)
		if err != nil {
			return
		}
		again, err := DecodeExport(e.Append(nil))
		if err != nil || !reflect.DeepEqual(e, again) {
			t.Fatalf("%+v, then %+v, %v", e, again, err)
		}
	})
}
