package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestBrokenInvariantsPanicInTests(t *testing.T) {
	k := terms.Key{Space: 1, Hi: 7}
	for want, breakIt := range map[string]func(*State){
		"floor ≤ bound":    func(s *State) { s.put(k, Record{Floor: 300, Bound: 200, Epoch: 2}) },
		"no reservation":   func(s *State) { s.put(k, Record{Floor: 100, Bound: 200}) },
		"has begun":        func(s *State) { s.put(k, Record{Floor: 100, Bound: 200, Epoch: 3}) },
		"never falls":      func(s *State) { s.put(k, Record{Floor: 99, Bound: 99}) },
		"lowers the bound": func(s *State) { s.put(k, Record{Floor: 100, Bound: 150, Epoch: 2}) },
		"held or lost":     func(s *State) { s.Sections[0].Owner = 0; s.put(k, Record{Floor: 100, Bound: 300, Epoch: 2}) },
		"has the grant":    func(s *State) { s.Sections[0].Unclean = nil },
		"granted twice":    func(s *State) { s.Sections[0].Grants = append(s.Sections[0].Grants, s.Sections[0].Grants...) },
		"held and lost":    func(s *State) { s.Sections[0].Inherited = 1 },
		"nobody packs":     func(s *State) { s.Sections[0].Owner = 0; s.setParcel(0, []string{"x"}) },
		"<nil>":            func(*State) {},
	} {
		s := New(NewMapKeys())
		for _, c := range []Command{
			Genesis{Cluster: "c", ClusterID: "id", Set: "s", Sections: 1, Spaces: terms.DefaultSpaces()}.OwningAll(),
			Register{Node: "a", Addr: "a:1"},
			Assign{Assignments: []Assignment{{To: 1}}},
			Batch{Session: 1, Incarnation: 1, Seq: 1, Ops: []Op{{Kind: OpReserve, Epoch: 1, Key: k, Step: 100}}},
			Expire{Session: 1, Incarnation: 1},
			Register{Node: "b", Addr: "b:1"},
			Assign{Assignments: []Assignment{{To: 2}}},
			Batch{Session: 2, Incarnation: 1, Seq: 1, Ops: []Op{{Kind: OpTakeOver, Epoch: 2, Key: terms.Key{Space: 1}, Step: 100}}},
		} {
			s.Apply(s.Applied+1, c)
		}
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got %q, want %q", got, want)
				}
			}()
			breakIt(s)
			s.Apply(s.Applied+1, SetDraining{Node: "c"})
		}()
	}
}
