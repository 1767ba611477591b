package disk

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// readStream reads a whole snapshot, and puts its records into keys.
func readStream(r io.Reader, keys state.Keys) (snapshots.Summary, error) {
	source, err := snapshots.NewSource(r)
	if err != nil {
		return snapshots.Summary{}, err
	}
	err = source.Each(func(k terms.Key, rec state.Record, gaps []state.Gap) error {
		keys.Put(k, rec)
		if len(gaps) > 0 {
			keys.PutGaps(k, gaps)
		}
		return nil
	})
	return source.Summary(), err
}

func FuzzSnapshot(f *testing.F) {
	src := &mapSource{applied: 5, meta: testMeta(), keys: state.NewMapKeys()}
	for i := range uint64(5) {
		src.keys.Put(uid(i), rec(1))
	}
	src.keys.PutGaps(uid(1), []state.Gap{{From: 1, To: 1, Cause: state.CauseAdvance}})
	var b bytes.Buffer
	if _, err := snapshots.Write(&b, src); err != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes())
	f.Add([]byte(snapshots.SnapshotMagic))
	f.Fuzz(func(t *testing.T, in []byte) {
		_, err := readStream(bytes.NewReader(in), state.NewMapKeys())
		var se *format.SnapshotError
		if err != nil && !errors.As(err, &se) {
			t.Fatalf("%T %v", err, err)
		}
	})
}
