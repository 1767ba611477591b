package storesvr

import (
	"fmt"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestASetFollowsTheDirectoryPastAStoreOfAnotherCluster(t *testing.T) {
	simulateSets(t, map[string]int{"s1": 3, "s2": 1}, nil, func(t *testing.T, w *multiSet) {
		for i, addr := range w.stores("s1") {
			w.foreign.Store(addr)
			time.Sleep(5 * time.Second)
			name := fmt.Sprint("space", i)
			rep, err := w.of["s1"].leader().group.Propose(t.Context(), state.AddSpace{Space: terms.Space{Name: name, Kind: terms.KindName}})
			if testenv.Must(t, err); rep.Refusal != state.OK {
				t.Fatal(rep.Detail)
			}
			time.Sleep(5 * time.Second)
			testenv.Must(t, w.of["s2"].leader().Inspect(func(_ uint64, st *state.State) {
				if _, known := terms.SpaceNamed(st.Spaces(), name); !known {
					t.Errorf("while %s refuses, the second Set does not learn of a new space", addr)
				}
			}))
		}
	})
}
