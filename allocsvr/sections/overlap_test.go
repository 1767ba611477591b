package sections

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestOverlapOfASwitchIgnoresStepsOfTheWallClock(t *testing.T) {
	steps := func(terms.Space) Steps { return Steps{Min: 100, Max: 100} }
	resident := func(terms.Space) bool { return false }
	for _, step := range []time.Duration{-time.Hour, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			space, key := terms.Space{ID: 1, Name: "chat", Exact: true}, terms.Key{Space: 1}
			s := new(Spaces).withSpaces([]terms.Space{space}, steps, resident)
			space.Exact, space.SwitchedMS = false, time.Now().UnixMilli()
			s = s.withSpaces([]terms.Space{space}, steps, resident)

			// A test cannot set the clock, so it moves the time of the switch the other way.
			s.EverExact(key).SwitchedMS -= step.Milliseconds()
			time.Sleep(terms.SwitchOverlap - time.Second)
			s = s.withSpaces([]terms.Space{space}, steps, resident) // Any later routing table repeats the space.
			if !s.Overlaps(key) {
				t.Errorf("a step of %v ended the overlap early", step)
			}
			if time.Sleep(time.Second); s.Overlaps(key) {
				t.Errorf("a step of %v prolonged the overlap", step)
			}
		})
	}
}
