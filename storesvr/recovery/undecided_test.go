package recovery

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestASealedChunkReturnsOnlyIfItsTargetProvesThatItNeverServedIt(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(source, target *state.Meta)
		unserved bool
	}{
		"the target is importing":   {func(_, _ *state.Meta) {}, true},
		"an earlier run discarded":  {func(_, m *state.Meta) { m.In[2].Phase = state.InDiscarded }, true},
		"the target activated it":   {func(_, m *state.Meta) { m.In[2].Phase = state.InActive }, false},
		"the target has no record":  {func(_, m *state.Meta) { m.In = nil }, false},
		"its record is older":       {func(_, m *state.Meta) { m.In[2].Part-- }, false},
		"its record has other keys": {func(_, m *state.Meta) { m.In[2].Range.Last-- }, false},
		"the target is closed":      {func(_, m *state.Meta) { m.Closed = "stale" }, false},
		"the target was restored":   {func(_, m *state.Meta) { m.Margins = 1 }, false},
		"the target is lost":        {func(m, _ *state.Meta) { m.Out[2].To = "s1" }, false},
	} {
		source, target := metaOf(t, "s2", 5, "s2"), metaOf(t, "s3", 5, "s2")
		source.Out = state.Outgoings{2: {Move: 2, Part: 4, Range: chunk, To: "s3", Phase: state.OutSealed}}
		target.In = state.Incomings{2: {Move: 2, Part: 4, Range: chunk, From: "s2", Phase: state.InImporting}}
		c.change(source, target)
		o, err := Reconcile(metaOf(t, "s1", 3, "s1"), []*state.Meta{source, target}, nil)
		testenv.Must(t, err)
		listed, other := o.MaybeServed, o.Unserved
		if c.unserved {
			listed, other = other, listed
		}
		if !slices.Equal(listed, []Chunk{{2, 4, "s2", source.Out[2].To}}) || len(other) > 0 {
			t.Errorf("%s: unserved are %v, and maybe served are %v", name, o.Unserved, o.MaybeServed)
		}
	}
}

func TestCommittedAndUnsealedChunksAreNotUndecided(t *testing.T) {
	for phase, owner := range map[state.OutPhase]string{state.OutSealed: "s3", state.OutFrozen: "s2"} {
		source, target := metaOf(t, "s2", 5, "s2"), metaOf(t, "s3", 6, owner)
		source.Out = state.Outgoings{2: {Move: 2, Part: 1, Range: chunk, To: "s3", Phase: phase}}
		target.In = state.Incomings{2: {Move: 2, Part: 1, Range: chunk, From: "s2", Phase: state.InImporting}}
		target.Ranges = nil
		o, err := Reconcile(metaOf(t, "s1", 3, "s1"), []*state.Meta{source, target}, nil)
		testenv.Must(t, err)
		if len(o.Unserved)+len(o.MaybeServed) > 0 {
			t.Errorf("%v: unserved are %v, and maybe served are %v", phase, o.Unserved, o.MaybeServed)
		}
	}
}

func TestTheSourceThawsOnlyAfterTheTargetHasDiscarded(t *testing.T) {
	const discard, thaw = "s3 state.Discard{Move:2 Part:4}", "s2 state.Thaw{Move:2 Part:4 Forced:true}"
	refusal := errors.New("refused")
	for refusing, want := range map[string][]string{"": {discard, thaw}, "s2": {discard, thaw}, "s3": {discard}} {
		var sent []string
		err := Chunk{Move: 2, Part: 4, Source: "s2", Target: "s3"}.Abort(func(set string, c state.Command) error {
			sent = append(sent, fmt.Sprintf("%s %T%+[2]v", set, c))
			if set == refusing {
				return refusal
			}
			return nil
		})
		if !slices.Equal(sent, want) || errors.Is(err, refusal) != (refusing != "") {
			t.Errorf("%q refuses: sent %q, with the result %v", refusing, sent, err)
		}
	}
}
