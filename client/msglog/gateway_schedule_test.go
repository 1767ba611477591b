package msglog

import (
	"slices"
	"testing"
	"time"
)

func TestWaitingSubscriptionPausesLongerEachTime(t *testing.T) {
	now := time.Now()
	g, s := &Gateway{started: now}, &Subscription{since: now}
	var pauses []time.Duration
	for range 13 {
		due, voiding := g.nextTurn(s, nil, shortestPause(1), now)
		if voiding {
			t.Fatal("a subscription without holes voids")
		}
		pauses, now = append(pauses, due.Sub(now)), due
	}
	if !slices.IsSorted(pauses) || pauses[0] != shortestPause(1) || pauses[10] != pauseMax || pauses[12] != pauseMax {
		t.Errorf("the pauses are %v", pauses)
	}
}

func TestVoidingTurnsAlternateBetweenNewestAndOldest(t *testing.T) {
	now, g := time.Now(), &Gateway{changed: make(chan struct{}, 1)}
	for i := range 4 {
		g.newBatch(now, true).add(&Subscription{since: now.Add(time.Duration(i))})
	}
	g.newBatch(now.Add(time.Second), true).add(&Subscription{since: now.Add(9)})
	var order []time.Duration
	for range 4 {
		g.favorNewest(now)
		order, g.batches = append(order, g.batches[0].newest.Sub(now)), g.batches[1:]
	}
	if !slices.Equal(order, []time.Duration{3, 0, 2, 1}) {
		t.Errorf("the order is %d", order)
	}
}
