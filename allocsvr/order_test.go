package allocsvr

import (
	"fmt"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Around a switch, the items of one key take different paths: those with a request ID are looked up
// in the deduplication cache or the stores first, and the key's reservation must be released.
func TestRepeatedKeyIsNumberedInOrderAroundASwitch(t *testing.T) {
	for _, withID := range []string{"0000", "1111", "1010", "0101", "1100"} {
		for _, fate := range []storetest.Fate{storetest.Deliver, storetest.LoseRequest, storetest.LoseReply} {
			t.Run(fmt.Sprint(withID, " fate ", fate), func(t *testing.T) {
				inRig(t, storetest.Config{Auto: true}, func(r *rig) {
					t := r.t
					r.store.Apply(state.SetVersion{Version: state.AgeVersion})
					a := r.boot("a")
					a.wantNext(t, uid(1), 1)
					next := terms.Seq(2)
					for round, exact := range []bool{true, true, false, false, true} {
						if round != 1 && round != 3 {
							if rep := r.store.Apply(state.SetExact{Space: "uid", Exact: exact, NowMS: time.Now().UnixMilli()}); rep.Refusal != state.OK {
								t.Fatal(rep)
							}
							settle()
						}
						asks := make([]issue.Ask, len(withID))
						for i := range asks {
							asks[i] = issue.Ask{Key: uid(1), N: 1}
							if withID[i] == '1' {
								asks[i].ID = &[requestIDBytes]byte{1, byte(round), byte(i)}
							}
						}
						a.net.Fates(fate)
						a.Local().AllocEach(t.Context(), asks, time.Second)
						for i, ask := range asks {
							if ask.Err != nil || ask.First != next {
								t.Fatalf("round %d, item %d: got %d, %v; want %d", round, i, ask.First, ask.Err, next)
							}
							next++
						}
					}
				})
			})
		}
	}
}
