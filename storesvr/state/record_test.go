package state_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	. "github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// filledRecord returns a Record with every field nonzero. It uses reflection, so that new fields
// are covered.
func filledRecord(t *testing.T) (rec Record) {
	for _, v := range reflect.ValueOf(&rec).Elem().Fields() {
		switch {
		case v.Kind() == reflect.Bool:
			v.SetBool(true)
		case v.CanUint():
			v.SetUint(7)
		case v.CanInt():
			v.SetInt(7)
		default:
			t.Fatalf("filledRecord cannot fill a %s", v.Type())
		}
	}
	return rec
}

func changedFields(before, after Record) (names []string) {
	for f, v := range reflect.ValueOf(before).Fields() {
		if !v.Equal(reflect.ValueOf(after).FieldByIndex(f.Index)) {
			names = append(names, f.Name)
		}
	}
	return names
}

func TestEveryRecordFieldIsStored(t *testing.T) {
	want := filledRecord(t)
	got, _, err := codec.DecodeRecord(codec.EncodeRecord(nil, want, nil))
	if err != nil || got != want {
		t.Errorf("lost %v: %v", changedFields(want, got), err)
	}
}

// This test catches operations that accidentally reset a newly added Record field. If the reset is
// intended, add the field to that operation's expected changes.
func TestEachOperationChangesOnlyExpectedRecordFields(t *testing.T) {
	for name, c := range map[string]struct {
		held    bool
		change  func(*oneOwner)
		changes string
	}{
		"reserve":      {false, func(w *oneOwner) { w.must(Op{Kind: OpReserve, Step: 9}) }, "Bound Epoch Moved"},
		"reserve more": {true, func(w *oneOwner) { w.must(Op{Kind: OpReserve, Cur: 9, Step: 99}) }, "Floor Bound GapAtFloor"},
		"release":      {true, func(w *oneOwner) { w.must(Op{Kind: OpReleaseKey, Cur: 9}) }, "Floor Bound Epoch GapAtFloor"},
		"advance":      {false, func(w *oneOwner) { w.must(Op{Kind: OpAdvance, To: 99}) }, "Floor Bound"},
		"seed":         {false, func(w *oneOwner) { w.must(Op{Kind: OpAdvance, To: 99, Issued: true}) }, "Floor Bound GapAtFloor"},
		"allocate exactly": {false, func(w *oneOwner) {
			w.setExact(true)
			w.must(allocOp(1, 1))
		}, "Floor Bound GapAtFloor"},
		"lose the owner": {true, func(w *oneOwner) {
			w.apply(Expire{Session: 1, Incarnation: 1})
			w.apply(Settle{Epoch: 1, Keys: []terms.Key{w.key}, Done: true})
		}, "Floor"},
		"import an older copy": {true, func(w *oneOwner) { w.Join(KeyedRecord{Key: w.key, Floor: 3, Bound: 3}) }, "Bound Epoch Moved"},
		"migrate": {false, func(w *oneOwner) {
			rec, _ := w.Keys.Get(w.key)
			exported := Effective(w.State, w.key, rec, w.Gaps(w.key))
			w.Keys.Delete(w.key)
			w.Join(exported)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w, before := newOneOwner(t), filledRecord(t)
			w.Margins, before.Epoch = before.Margins, 0
			if c.held {
				before.Epoch, before.Bound, before.Moved = 1, 20, false
			}
			w.Keys.PutGaps(w.key, []Gap{{From: 5, To: before.Floor, Cause: CauseAdvance}})
			w.Keys.Put(w.key, before)
			c.change(w)
			after, _ := w.Keys.Get(w.key)
			if got := changedFields(before, after); !slices.Equal(got, strings.Fields(c.changes)) {
				t.Errorf("changed %v, want %s: %+v", got, c.changes, after)
			}
		})
	}
}
