package recovery

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestThePlanSaysWhichSetWillClose(t *testing.T) {
	p := &Plan{Ownership: &Ownership{
		Unserved:    []Chunk{{Move: 2, Source: "s2", Target: "s3"}},
		MaybeServed: []Chunk{{Move: 3, Source: "s4", Target: "s1"}},
	}}
	p.noteOwnership()
	notes := strings.Join(p.notes, "\n")
	for _, want := range []string{"move 2 to Set s2 without a gap", "warning: Set s4 will close", "seqctl reopen"} {
		if !strings.Contains(notes, want) {
			t.Errorf("want %q in:\n%s", want, notes)
		}
	}
}

// A Set that runs at other addresses is silent too, and must not be excluded.
func TestTheRefusalNamesAStepForEachCauseOfSilence(t *testing.T) {
	p := &Plan{Base: &Copy{Name: "old.seqbackup"}}
	p.Base.Meta = metaOf(t, "s1", 3, "s2")
	p.request.Survivors = func(*Copy, []*Copy) []*state.Meta { return nil }
	err := p.reconcile()
	for _, want := range []string{"when Set s2, s3 runs", "add a new backup", "--exclude s2 --exclude s3"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q in: %v", want, err)
		}
	}
}
