package counter_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/ids/counter"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestOnlyAGeneratorThatHasCountersInASpaceMayUseIt(t *testing.T) {
	const minute = 8_000_000
	for _, form := range []string{"ids/a/b/snowflake/%d/0", "ids/a/session/%d/0", "ids/a/timeslot/7/%d/0"} {
		synctest.Test(t, func(t *testing.T) {
			cl := clienttest.Start(t, 1).Client(t)
			alloc := func(space string, minute int) error {
				_, err := counter.Of(cl, space).Alloc(t.Context(), fmt.Sprintf(form, minute), 1)
				return err
			}
			if err := alloc("chat", minute); !errors.Is(err, ids.ErrInvalid) {
				t.Errorf("%s is new in chat: %v", form, err)
			}
			_, err := cl.Alloc(t.Context(), client.Name("chat", fmt.Sprintf(form, minute-int(ids.MessageAgeMax/time.Minute))))
			testenv.Must(t, err)
			testenv.Must(t, alloc("chat", minute))
			testenv.Must(t, alloc("chat", 2*minute))
			if err := alloc("conv", minute); !errors.Is(err, ids.ErrInvalid) {
				t.Errorf("%s is new in conv, and counts in chat: %v", form, err)
			}
			_, err = cl.Alloc(t.Context(), client.Name("conv", fmt.Sprintf(form, minute-1)))
			testenv.Must(t, err)
			testenv.Must(t, alloc("conv", minute))
		})
	}
}

func TestSegmentsStayInTheSpaceOfTheirCounter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl := clienttest.Start(t, 1).Client(t)
		_, err := cl.AllocN(t.Context(), client.Name("chat", "ids/old/segment"), 50)
		testenv.Must(t, err)
		for _, c := range []struct {
			space, name string
			above, want int64
		}{{"chat", "new", 0, 0}, {"chat", "new", 9, 0}, {"conv", "new", 0, 1}, {"conv", "old", 0, 0}, {"conv", "old", 9, 0}, {"chat", "old", 0, 51}, {"conv", "old", 900, 901}} {
			g, err := ids.NewSegments(counter.Of(cl, c.space), c.name)
			testenv.Must(t, err)
			var got int64
			if err = g.StartAbove(t.Context(), c.above); err == nil {
				got, err = g.Next(t.Context())
			}
			if g.Close(); got != c.want || errors.Is(err, ids.ErrInvalid) != (c.want == 0) {
				t.Errorf("%+v: got %d, %v", c, got, err)
			}
		}
	})
}
