package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// queueOf serves 10,000 numbers a second in order of arrival, however late. It refuses when it is full.
func queueOf(length int) groupSender {
	queue, server := make(chan struct{}, length), make(chan struct{}, 1)
	return func(context.Context, int) error {
		if !notify.Take(queue) {
			return errPoolFull
		}
		server <- struct{}{}
		time.Sleep(10 * time.Millisecond)
		<-server
		<-queue
		return nil
	}
}

func TestASurgeCountsOnlyWhatIsServedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			queue int
			want  surgeLoad
		}{
			"below the capacity": {50, surgeLoad{5000, 5000}},
			"a short queue":      {50, surgeLoad{100_000, 10_000}},
			// Message n takes 10 + 9n ms. Of the 110 in time, 11 end after the unmeasured second.
			"a long queue": {5000, surgeLoad{100_000, 550}},
		} {
			if got := queueOf(c.queue).offer(t.Context(), c.want.Offered, 2*time.Second); got != c.want {
				t.Errorf("%s: got %+v, want %+v", name, got, c.want)
			}
		}
	})
}

func TestCapacityIsMeasuredWithoutFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got, err := queueOf(8).capacity(t.Context(), 8, time.Second); got != 10_000 || err != nil {
			t.Errorf("got %v, %v", got, err)
		}
		if _, err := queueOf(7).capacity(t.Context(), 8, time.Second); !errors.Is(err, errPoolFull) {
			t.Errorf("with a refused call: %v", err)
		}
	})
}

func TestTheSurgePlotIsRelativeToEachCapacity(t *testing.T) {
	r := &results{Systems: []*systemResults{
		{Surge: &surgeResult{1000, []surgeLoad{{1000, 1000}, {10_000, 0}}}},
		{},
		{Surge: &surgeResult{8000, []surgeLoad{{8000, 8000}, {40_000, 16_000}}}},
	}}
	for _, want := range []string{`points="114,213 492,318"`, `points="562,213 730,108"`, "is 8,000 a", ">200%<"} {
		if plot := r.surgePlot(); !strings.Contains(plot, want) {
			t.Errorf("want %s in:\n%s", want, plot)
		}
	}
}
