package main

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestPushIsTimedFromTheStartOfTheCallAndAMissingUpdateIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const users, lost = 50, 7
		g := &gateway{numbers: make([]uint64, users), asked: map[int]time.Time{}}
		for user := range users {
			if g.caughtUp() == nil {
				t.Fatalf("caught up with %d first values", user)
			}
			g.report(user, 1)
		}
		testenv.Must(t, g.change(t.Context(), func(names []string, _ []uint64) error {
			user, err := userOf(names[0])
			g.report(user, 1) // A repeated value is no update.
			time.Sleep(3 * time.Millisecond)
			if user != lost {
				g.report(user, 2)
			}
			return err
		}, time.Second))
		if len(g.calls) != users || slices.Min(g.calls) != 3 || slices.Max(g.calls) != 3 {
			t.Errorf("the calls took %v", g.calls)
		}
		if len(g.delays) != users-1 || slices.Min(g.delays) != 3 || slices.Max(g.delays) != 3 || g.caughtUp() == nil {
			t.Errorf("delays %v; caught up: %v", g.delays, g.caughtUp())
		}
	})
}
