package backup

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

type sampleState struct{}

func (sampleState) Head() (uint64, *state.Meta) {
	s := state.New(state.NewMapKeys())
	s.Apply(1, state.Genesis{Cluster: "c", ClusterID: "id", Set: "s1", Sections: 2, Spaces: terms.DefaultSpaces()}.OwningAll())
	return 9, &s.Meta
}

func (sampleState) Each(f func(terms.Key, state.Record, []state.Gap) error) error {
	if err := f(terms.Key{Space: 1, Hi: 42}, state.Record{Floor: 57, Bound: 10057, Epoch: 1}, nil); err != nil {
		return err
	}
	return f(terms.Key{Space: 2, Hi: 3, Lo: 4}, state.Record{Floor: 70, Bound: 70}, []state.Gap{{From: 5, To: 6, Cause: state.CauseAdvance}})
}

func TestBackupAndSnapshotFormatsMatchGoldenFiles(t *testing.T) {
	g := testenv.OpenGolden(t, "backup")
	var snapshot bytes.Buffer
	if _, err := snapshots.Write(&snapshot, sampleState{}); err != nil {
		t.Fatal(err)
	}
	heading := Heading{Made: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Set: "s1"}
	file := slices.Concat(g.Check("heading", heading.Line()), g.Check("snapshot", snapshot.Bytes()))
	var most []terms.Seq
	sum, err := Read(bytes.NewReader(file), func(c Counter) error { most = append(most, c.Most); return nil })
	if err != nil || !reflect.DeepEqual(sum.Heading, heading) || !slices.Equal(most, []terms.Seq{10057, 70}) {
		t.Errorf("read %+v with counters %v, %v", sum, most, err)
	}
}
