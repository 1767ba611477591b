package fromtable

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func fileOf(t *testing.T, kind terms.Kind, text string) *file {
	path := filepath.Join(t.TempDir(), "last.csv")
	testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
	f, err := openFile("chat", path)
	testenv.Must(t, err)
	t.Cleanup(f.close)
	f.table.Space = terms.Space{ID: 1, Name: "chat", Kind: kind, MaxUID: 100}
	return f
}

func TestFileThatGrowsAfterItsEndWasCheckedIsRefused(t *testing.T) {
	f := fileOf(t, terms.KindName, "a,5\n")
	testenv.Must(t, os.WriteFile(f.path, []byte("a,5\nb,1"), 0o600))
	if err := f.read(t.Context(), io.Discard, counters.Options{}, t.TempDir()); !strings.Contains(fmt.Sprint(err), "has changed") {
		t.Error(err)
	}
}

func TestBlanksAreRefusedOnlyWhereTheyCanBelongToAKey(t *testing.T) {
	for _, c := range []struct {
		kind       terms.Kind
		text, says string
		refused    bool
	}{
		{terms.KindName, "a,1\nsales ,7\n", `line 2: key "sales "`, true},
		{terms.KindUID, "1,1\n 2 ,7\n", "read 2 rows", false},
		{terms.KindName, " key | seq\n-----+----\n a   |   1\n", "hides spaces", true},
		{terms.KindName, "key , seq\na , 1\n", "hides spaces", true},
		{terms.KindUID, " key | seq\n-----+----\n   7 |   1\n", "read 1 rows", false},
	} {
		var out strings.Builder
		err := fileOf(t, c.kind, c.text).read(t.Context(), &out, counters.Options{KeyFormat: "text"}, t.TempDir())
		if (err != nil) != c.refused || !strings.Contains(fmt.Sprint(err, &out), c.says) {
			t.Errorf("%q: got %v\n%s", c.text, err, &out)
		}
	}
}
