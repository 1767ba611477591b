package backup

import (
	"bytes"
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// takenOver is a store whose uid 7 has two grants of 100 numbers above its stored bound of 1,000.
type takenOver struct{ *state.State }

func newTakenOver() takenOver {
	s := state.New(state.NewMapKeys())
	apply := func(c state.Command) state.Reply { return s.Apply(s.Applied+1, c) }
	apply(state.Genesis{Cluster: "c", ClusterID: "id", Set: "s1", Sections: 1, Spaces: terms.DefaultSpaces()}.OwningAll())
	for _, op := range []state.Op{
		{Kind: state.OpExtend, Epoch: 1, Key: terms.Key{Space: 1, Hi: 7}, Step: 1000},
		{Kind: state.OpTakeOver, Epoch: 2, Key: terms.Key{Space: 1}, Step: 100},
		{Kind: state.OpTakeOver, Epoch: 3, Key: terms.Key{Space: 1}, Step: 100},
	} {
		id := apply(state.Register{Node: "a", Addr: "x"}).Session.ID
		apply(state.Assign{Assignments: []state.Assignment{{To: id}}})
		apply(state.Batch{Session: id, Incarnation: 1, Seq: 1, Ops: []state.Op{op}})
		apply(state.Expire{Session: id, Incarnation: 1})
	}
	return takenOver{s}
}

func (s takenOver) Head() (uint64, *state.Meta) { return s.Applied, &s.Meta }

func (s takenOver) Each(visit func(terms.Key, state.Record, []state.Gap) error) error {
	k := terms.Key{Space: 1, Hi: 7}
	rec, _ := s.Keys.Get(k)
	return visit(k, rec, s.Keys.Gaps(k))
}

func (s takenOver) Backup(context.Context) (time.Time, io.ReadCloser, error) {
	var b bytes.Buffer
	_, err := snapshots.Write(&b, s)
	return time.Now(), io.NopCloser(&b), err
}

func TestBackupOfAnyVersionCoversTheNumbersOfTakeovers(t *testing.T) {
	for version := range uint32(state.MaxVersion + 1) {
		var file bytes.Buffer
		if _, err := WriteFor(t.Context(), &file, "s1", newTakenOver(), version); err != nil {
			t.Fatal(err)
		}
		var got []terms.Seq
		sum, err := ReadHistory(&file, func(c Counter, issued terms.Seq, gaps []state.Gap) error {
			for _, g := range gaps {
				got = append(got, g.From, g.To)
			}
			got = append(got, issued, c.Most)
			return nil
		})
		if want := []terms.Seq{1, 1100, 1100, 1200}; err != nil || !slices.Equal(got, want) || sum.Meta.Sections[0].Grants != nil {
			t.Errorf("version %d: got %v, want %v and no grants; %v", version, got, want, err)
		}
	}
}
