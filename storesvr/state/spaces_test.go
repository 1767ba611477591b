package state_test

import (
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	. "github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func TestAddedKeySpaceIsKnownToAllSetsAndInitiallyOwnedByOne(t *testing.T) {
	inbox := terms.Space{ID: 3, Name: "inbox", Kind: terms.KindName}
	key, err := inbox.NameKey("ann")
	if err != nil {
		t.Fatal(err)
	}
	bootstrapped := Genesis{Cluster: "c", ClusterID: "i", Set: "a", Sections: 2, Spaces: terms.DefaultSpaces()}
	a, b := New(NewMapKeys()), New(NewMapKeys())
	index := uint64(0)
	apply := func(s *State, want Refusal, c Command) {
		t.Helper()
		index++
		if r := s.Apply(index, c); r.Refusal != want {
			t.Fatalf("%T: %v %s, want %v", c, r.Refusal, r.Detail, want)
		}
		if err := Check(s); err != nil {
			t.Fatalf("after %T: %v", c, err)
		}
		m, err := codec.DecodeMeta(codec.EncodeMeta(nil, &s.Meta))
		if err != nil || !reflect.DeepEqual(m.Spaces(), s.Meta.Spaces()) || !reflect.DeepEqual(m.Ranges, s.Meta.Ranges) {
			t.Fatalf("after %T read back as %v, %v: %v", c, m.Spaces(), m.Ranges, err)
		}
	}
	apply(a, OK, bootstrapped.OwningAll())
	bootstrapped.Set = "b"
	apply(b, OK, bootstrapped)
	if a.ValidKey(key) {
		t.Fatal("a key of a space that nobody has added")
	}
	apply(a, OK, CreateSet{Name: "b", Stores: []string{"b:1"}})
	apply(b, OK, PutMap{a.Meta.Published})
	apply(a, OK, AddSpace{terms.Space{Name: "inbox", Kind: terms.KindName}})
	version := a.Meta.Published.Map.Version
	apply(a, OK, AddSpace{terms.Space{Name: "inbox", Kind: terms.KindName}})
	if a.Meta.Published.Map.Version != version {
		t.Error("adding it again made another map")
	}
	apply(a, RefusedDirectory, AddSpace{terms.Space{Name: "inbox", Kind: terms.KindUID, MaxUID: 9}})
	apply(a, RefusedDirectory, AddSpace{terms.Space{Name: "in box", Kind: terms.KindName}})
	apply(b, OK, PutMap{a.Meta.Published})
	for name, s := range map[string]*State{"a": a, "b": b} {
		if got := s.Meta.Spaces(); len(got) != 3 || got[2] != inbox || !s.ValidKey(key) || s.MaySpeak(key) != (name == "a") {
			t.Errorf("set %s has %v, and speaks for the new space: %v", name, got, s.MaySpeak(key))
		}
	}
	if _, err := a.Meta.Directory.PlanMove("a", "b", []sets.Range{sets.Whole(inbox)}, a.Meta.Spaces()); err != nil {
		t.Errorf("it cannot move: %v", err)
	}
}
