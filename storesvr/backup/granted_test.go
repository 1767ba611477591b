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
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// takenOver is a store whose uid 7 has two grants of 100 numbers above its stored bound of 1,000.
type takenOver struct{ *state.State }

func newTakenOver() takenOver {
	s := state.New(state.NewMapKeys())
	apply := func(c state.Command) state.Reply { return s.Apply(s.Applied+1, c) }
	apply(state.Genesis{Cluster: "c", ClusterID: "id", Set: "s1", Sections: 1, Spaces: terms.DefaultSpaces()}.OwningAll())
	for _, op := range []state.Op{
		{Kind: state.OpReserve, Epoch: 1, Key: terms.Key{Space: 1, Hi: 7}, Step: 1000},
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

func (takenOver) Coverage(bool) (state.Coverage, bool) { return state.Coverage{}, true }
func (takenOver) Status() raftnode.Status              { return raftnode.Status{} }

func (s takenOver) Backup(context.Context) (time.Time, io.ReadCloser, error) {
	var b bytes.Buffer
	_, err := snapshots.Write(&b, s)
	return time.Now(), io.NopCloser(&b), err
}

// takenOverNumbers are the gap of that uid, its last issued number, and the most that it may have issued.
var takenOverNumbers = []terms.Seq{1, 1100, 1100, 1200}

// readNumbers reads a backup, and returns its numbers in the order of takenOverNumbers.
func readNumbers(t *testing.T, file []byte) (sum Summary, numbers []terms.Seq) {
	t.Helper()
	sum, err := Read(bytes.NewReader(file), func(c Counter) error {
		for _, g := range c.Gaps {
			numbers = append(numbers, g.From, g.To)
		}
		numbers = append(numbers, c.Issued, c.Most)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return sum, numbers
}

func TestBackupCoversTheNumbersOfTakeovers(t *testing.T) {
	var file bytes.Buffer
	if _, err := Write(t.Context(), &file, "s1", newTakenOver()); err != nil {
		t.Fatal(err)
	}
	if sum, got := readNumbers(t, file.Bytes()); !slices.Equal(got, takenOverNumbers) || sum.Meta.Sections[0].Grants != nil {
		t.Errorf("got %v, want %v and no grants", got, takenOverNumbers)
	}
}
