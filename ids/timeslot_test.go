package ids

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

var beijing = time.FixedZone("", 8*60*60)

func slots(t testing.TB, c Counter, node int) *TimeSlots {
	t.Helper()
	g, err := NewTimeSlots(context.Background(), c, "test", node)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	return g
}

func TestIDsComeFromNextSecondWhenOneSecondIsExhausted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Hour)
		g := slots(t, newCluster(), 0)
		message := time.Date(2000, 1, 1, 10, 0, 0, 0, beijing).Add(700 * time.Millisecond)
		base := (message.Unix()+8*60*60)*10_000_000 + 621355968000000000
		for i := range int64(5000) {
			if id := must[int64](t)(g.Next(t.Context(), message)); id != base+i*200 {
				t.Fatalf("message %d has id B+%d, want B+%d", i+1, id-base, i*200)
			}
		}
		if id := must[int64](t)(g.Next(t.Context(), message)); id != base+10_000_000 {
			t.Errorf("message 5001 has id B+%d, want the first of the next second", id-base)
		}
		if id := must[int64](t)(g.Next(t.Context(), message.Add(time.Second))); id != base+10_000_000+200 {
			t.Errorf("the next second's first message has id B+%d, want the second place", id-base)
		}
	})
}

// The examples come from section 4 of the article "Message numbers from timestamps".
func TestTimeSlotsMatchPublishedWorkedExamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Hour)
		g := slots(t, newCluster(), 2)
		ten := time.Date(2000, 1, 1, 10, 0, 0, 0, beijing)
		second := ten.Unix() + slotZone
		if at := (second + 3) % secondsPerDay; at != 36003 {
			t.Errorf("10:00:03 is second %d", at)
		}
		for range 7 {
			must[int64](t)(g.Next(t.Context(), ten))
		}
		if taken := slot(g.slot(second).Load()).taken(); taken != 7 {
			t.Errorf("after n 0 to 6 the slot says %d", taken)
		}
		id := must[int64](t)(g.Next(t.Context(), ten))
		if id != second*10_000_000+2_000_000+7*200+621355968000000000 {
			t.Errorf("n 7 of node 2 is %d", id)
		}
		for range 3*5000 - 8 {
			must[int64](t)(g.Next(t.Context(), ten))
		}
		must[int64](t)(g.Next(t.Context(), ten))
		if jump := slot(g.slot(second).Load()).jump(); jump != 3 {
			t.Errorf("10:00:00 points %d seconds on, want 3", jump)
		}
	})
}

func TestParseTimeSlotDecodesFieldsAndRejectsInvalidIDs(t *testing.T) {
	at := time.Date(2026, 9, 15, 23, 59, 59, 0, beijing)
	p, err := ParseTimeSlot(timeSlotID(at.Unix()+slotZone, 9, 4999))
	if err != nil || !p.Time.Equal(at) || p.Node != 9 || p.N != 4999 {
		t.Errorf("%+v %v", p, err)
	}
	for _, id := range []int64{0, -1, slotOffset - 200, slotOffset + 1, slotOffset + 199} {
		if p, err := ParseTimeSlot(id); !errors.Is(err, ErrInvalid) {
			t.Errorf("%d: %+v %v", id, p, err)
		}
	}
}

func TestIDsComeFromNextDayWhenLastSecondOfDayIsExhausted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(16 * time.Hour)
		g := slots(t, newCluster(), 0)
		last := time.Date(2000, 1, 1, 23, 59, 59, 0, beijing)
		seen := newSeen()
		var id int64
		for range 3*5000 + 1 {
			id = must[int64](t)(g.Next(t.Context(), last))
			seen.add(t, id/slotStep)
		}
		p := must[TimeSlotParts](t)(ParseTimeSlot(id))
		if want := last.Add(3 * time.Second); !p.Time.Equal(want) || p.N != 0 {
			t.Errorf("id 15001 of the day's last second is n %d of %s, want the first of %s", p.N, p.Time, want)
		}
	})
}

func TestMessageTimesOutsideAcceptedRangeAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(100 * 24 * time.Hour)
		g := slots(t, newCluster(), 0)
		now := time.Now()
		for _, c := range []struct {
			age time.Duration
			ok  bool
		}{{0, true}, {MessageAgeMax, true}, {MessageAgeMax + time.Minute, false}, {9 * MessageAgeMax, false}, {-MessageAheadMax, true}, {-MessageAheadMax - time.Minute, false}} {
			id, err := g.Next(t.Context(), now.Add(-c.age))
			if ok := err == nil; ok != c.ok || !ok && !errors.Is(err, ErrOutOfReach) || !ok && id != 0 {
				t.Errorf("a message %v old: %d, %v", c.age, id, err)
			}
		}
		for _, message := range []time.Time{{}, time.Unix(-1, 0), time.Unix(0, 0), time.UnixMilli(1 << 55)} {
			if id, err := g.Next(t.Context(), message); !errors.Is(err, ErrOutOfReach) {
				t.Errorf("a message of %s: %d, %v", message, id, err)
			}
		}
	})
}

func TestSameSecondOnDifferentDaysGetsDistinctIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(100 * 24 * time.Hour)
		g := slots(t, newCluster(), 0)
		seen := newSeen()
		now := time.Now()
		for range 100 {
			for days := range 9 {
				message := now.AddDate(0, 0, -days)
				id := must[int64](t)(g.Next(t.Context(), message))
				seen.add(t, id/slotStep)
				if p := must[TimeSlotParts](t)(ParseTimeSlot(id)); !p.Time.Equal(message) {
					t.Errorf("a message of %s has an id of %s", message, p.Time)
				}
			}
		}
	})
}

func TestPerSecondIDCountsAreResetWhenRingBufferWraps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(24 * time.Hour)
		g := slots(t, newCluster(), 0)
		for range 3 {
			minute := time.Now()
			for second := range 60 {
				message := minute.Add(time.Duration(second) * time.Second)
				for range 70 {
					id := must[int64](t)(g.Next(t.Context(), message))
					if p := must[TimeSlotParts](t)(ParseTimeSlot(id)); !p.Time.Equal(message) || p.N >= 70 {
						t.Fatalf("a message of %s has n %d of %s", message, p.N, p.Time)
					}
				}
			}
			time.Sleep(reachDays * 24 * time.Hour)
		}
	})
}

func TestIDGenerationFailsWhenNext24HoursHaveNoFreeIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(24 * time.Hour)
		g := slots(t, newCluster(), 0)
		now := time.Now()
		own := now.Unix() + slotZone
		for minute := own / secondsPerMinute; minute <= own/secondsPerMinute+24*60; minute++ {
			g.minute(minute).Store(&slotMinute{number: minute, full: true})
		}
		if id, err := g.Next(t.Context(), now); !errors.Is(err, ErrUsedUp) || id != 0 {
			t.Errorf("%d, %v", id, err)
		}
	})
}

func TestNodeNumbersAreValidatedAndAssignedRoundRobin(t *testing.T) {
	c := newCluster()
	for _, node := range []int{-2, 10, 1 << 40} {
		if _, err := NewTimeSlots(t.Context(), c, "test", node); !errors.Is(err, ErrInvalid) {
			t.Errorf("node %d: %v", node, err)
		}
	}
	dealt := map[int]int{}
	for range 20 {
		dealt[slots(t, c, AnyNode).Node()]++
	}
	for node := range 10 {
		if dealt[node] != 2 {
			t.Errorf("node %d was dealt %d times of 20", node, dealt[node])
		}
	}
}

func TestTimeSlotsRemainAvailableAfterMachineLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(24 * time.Hour)
		c := newCluster()
		seen := newSeen()
		now := time.Now()
		for range 4 {
			g := slots(t, c, 0)
			id := must[int64](t)(g.Next(t.Context(), now))
			seen.add(t, id/slotStep)
			if p := must[TimeSlotParts](t)(ParseTimeSlot(id)); !p.Time.Equal(now) {
				t.Errorf("a message of %s has an id of %s", now, p.Time)
			}
			g.Close()
			c.loseMachine(10_000)
		}
	})
}
