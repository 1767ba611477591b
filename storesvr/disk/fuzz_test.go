package disk

import (
	"bytes"
	"errors"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

type collector struct {
	mapSource
	finished bool
}

func (c *collector) Head(applied uint64, meta *state.Meta) error {
	c.applied, c.meta = applied, meta
	return nil
}
func (c *collector) Record(k terms.Key, r state.Record, g []state.Gap) error {
	c.keys.Put(k, r)
	c.keys.PutGaps(k, g)
	return nil
}
func (c *collector) Finish() error { c.finished = true; return nil }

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
		c := &collector{keys: state.NewMapKeys()}
		_, err := snapshots.Read(bytes.NewReader(in), c)
		if err == nil != c.finished {
			t.Fatalf("finished %v, %v", c.finished, err)
		}
		var se *format.SnapshotError
		if err != nil && !errors.As(err, &se) {
			t.Fatalf("%T %v", err, err)
		}
	})
}
