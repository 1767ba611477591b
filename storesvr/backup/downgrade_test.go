package backup

import (
	"bufio"
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/fixtures"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func TestBackupForOlderReaderUsesOldFormatWithoutLosingMetadata(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(file []byte) snapshots.Source {
		r := bufio.NewReader(bytes.NewReader(file))
		_, err := readHeading(r)
		must(err)
		source, err := snapshots.NewSource(r)
		must(err)
		return source
	}
	file, err := os.ReadFile(filepath.Join(fixtures.Extract(t, "format4-stopped"), "backup.s1"))
	must(err)
	source := open(file)
	_, want := source.Head()
	want.Recovery.Restores = []int64{5, 7}
	want.Genesis.Spaces[0].Unhashed, want.Published.Spaces[0].Unhashed, want.Directory.Spaces[0].Unhashed = true, true, true
	var snapshot, downgraded bytes.Buffer
	written, err := snapshots.Write(&snapshot, source)
	must(err)
	must(writeDowngraded(&downgraded, Heading{Set: "s1"}, &snapshot, 0))

	if _, stored := open(downgraded.Bytes()).Head(); codec.EncodeMeta(nil, stored)[0] != 1 {
		t.Error("the snapshot needs a later cluster version than 1")
	}
	got, err := Read(&downgraded, nil)
	must(err)
	restored := func(m *state.Meta) []any { return []any{m.Version, m.Recovery, m.Spaces(), m.Users} }
	if got.Keys != written.Records || got.Keys == 0 || !reflect.DeepEqual(restored(got.Meta), restored(want)) {
		t.Errorf("%d of %d keys, metadata %+v, want %+v", got.Keys, written.Records, restored(got.Meta), restored(want))
	}
}
