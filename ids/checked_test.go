package ids

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

type checked struct {
	Counter
	err error
}

func (c *checked) Err() error { return c.err }

func TestGeneratorsUseNoReservationWhileTheirCounterReportsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(20 * 365 * 24 * time.Hour) // into the range of Snowflake IDs
		ctx, c := t.Context(), &checked{Counter: newCluster()}
		segments := must[*Segments](t)(NewSegments(c, "n"))
		defer segments.Close()
		snowflake := must[*Snowflake](t)(NewSnowflake(c, "n", Twitter))
		defer snowflake.Close()
		sessions := must[*Sessions](t)(NewSessions(c, "n"))
		defer sessions.Close()
		slots := must[*TimeSlots](t)(NewTimeSlots(ctx, c, "n", 0))
		defer slots.Close()
		for _, c.err = range []error{nil, errors.New("wrong cluster"), nil} {
			var got [4]error
			_, got[0] = segments.Next(ctx)
			_, got[1] = snowflake.Next(ctx)
			_, got[2] = sessions.Next(ctx, 0, 0)
			_, got[3] = slots.Next(ctx, time.Now())
			for i, err := range got {
				if !errors.Is(err, c.err) {
					t.Errorf("generator %d: got %v, want %v", i, err, c.err)
				}
			}
		}
	})
}
