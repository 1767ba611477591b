package msglog

import (
	"slices"
	"strconv"
	"testing"
	"time"
	"unsafe"
)

func excerptOf(rows ...row) excerpt { return excerpt{limit: followRows, rows: rows} }

func TestVoidingTurnIgnoresEarlierStepsOfTheWallClock(t *testing.T) {
	for _, step := range []time.Duration{-time.Hour, time.Hour} {
		now := time.Now()
		g := &Gateway{started: now}
		// Package time cannot move the wall clock's reading alone. It keeps its seconds in the first word,
		// from bit 30 up.
		*(*int64)(unsafe.Pointer(&g.started)) -= int64(step/time.Second) << 30
		if now.Sub(g.started) != 0 || now.UnixNano()-g.started.UnixNano() != int64(step) {
			t.Fatal("the layout of time.Time has changed")
		}
		const left = 250 * time.Millisecond
		log, later := &Log{cfg: Config{Grace: left}}, row{Message{Seq: 2, Time: now.Round(0)}, 2}
		vacancies := log.scanOf(Follower{Issued: 2}, excerptOf(later), followRows).vacancies
		due, voiding := g.nextTurn(&Subscription{since: now, vacancies: vacancies}, pauseMax, now)
		if wait := due.Sub(now); !voiding || wait < left || wait > left+endCohort {
			t.Errorf("after a step of %v, a vacancy that is overdue in %v gets its turn in %v", step, left, wait)
		}
	}
}

func TestWaitingSubscriptionPausesLongerEachTime(t *testing.T) {
	now := time.Now()
	g, s := &Gateway{started: now}, &Subscription{since: now}
	var pauses []time.Duration
	for range 13 {
		due, voiding := g.nextTurn(s, shortestPause(1), now)
		if voiding {
			t.Fatal("a subscription without vacancies voids")
		}
		pauses, now = append(pauses, due.Sub(now)), due
	}
	if !slices.IsSorted(pauses) || pauses[0] != shortestPause(1) || pauses[10] != pauseMax || pauses[12] != pauseMax {
		t.Errorf("the pauses are %v", pauses)
	}
}

func TestOnlySubscriptionsBehindHungWritersShareAnUnlimitedBatch(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		vacancies []vacancy
		backlog   bool
		want      []int
	}{
		"overdue":                 {vacancies: []vacancy{{overdue: now}}, want: []int{5000}},
		"within the grace period": {vacancies: []vacancy{{overdue: now.Add(time.Hour)}}, want: []int{5000}},
		"a backlog of voids":      {vacancies: []vacancy{{overdue: now}}, backlog: true, want: []int{2000, 2000, 1000}},
		"after a failed query":    {want: []int{2000, 2000, 1000}},
	} {
		g := &Gateway{started: now, changed: make(chan struct{}, 1)}
		var waiting []*Subscription
		for range 5000 {
			waiting = append(waiting, &Subscription{conv: &conv{}, since: now.Add(-pauseMax), vacancies: c.vacancies})
		}
		g.postpone(waiting, c.backlog, now)
		var sizes []int
		for _, b := range g.batches {
			sizes = append(sizes, len(b.subs))
		}
		if !slices.Equal(sizes, c.want) {
			t.Errorf("%s: the batches have %d subscriptions, want %d", name, sizes, c.want)
		}
	}
}

func TestGapIsReadTwiceMoreAndOnlyAnAnswerEndsThat(t *testing.T) {
	for _, failed := range []bool{false, true} {
		reported := time.Now()
		g := &Gateway{log: &Log{}, started: reported}
		s := &Subscription{gateway: g, conv: &conv{issued: 100, reported: reported}, readBegan: reported}
		s.gap = gapAnswer{span: s.unreached(), inGap: true, failed: failed}
		var reads []time.Duration
		for due, again := g.nextGapRead(s); again && len(reads) < 3; due, again = g.nextGapRead(s) {
			s.readBegan, reads = due, append(reads, due.Sub(reported)/time.Second)
		}
		want := []time.Duration{6, 61}
		if failed {
			want = append(want, 122)
		}
		if !slices.Equal(reads, want) || s.behind() != failed {
			t.Errorf("the question has failed: %t; the reads are after %d s, and more follow: %t", failed, reads, s.behind())
		}
		if s.conv.issued++; !s.behind() {
			t.Error("the next report causes no read")
		}
	}
}

func TestLaterMessagesDoNotMakeOldVacanciesNew(t *testing.T) {
	log, hung := &Log{cfg: Config{Grace: time.Second}}, time.Now().Add(-time.Hour)
	// stop makes a subscription wait at number 1 since the fan-out hung, and then read the given rows.
	stop := func(name string, rows ...row) scan {
		s := &Subscription{device: &Device{}}
		s.receive(log.scanOf(Follower{name, 0, 1, hung}, excerptOf(), followRows))
		found := log.scanOf(Follower{name, 0, 3, time.Now()}, excerptOf(rows...), followRows)
		s.receive(found)
		return found
	}
	stored := func(seq int64, seconds int) row {
		return row{Message{Seq: seq, Time: hung.Add(time.Duration(seconds) * time.Second)}, seq}
	}
	scans := []scan{stop("other", stored(1, 0), stored(3, 1))}
	for i := range 1000 {
		scans = append(scans, stop(strconv.Itoa(i), stored(2, 2+i)))
	}
	if first := overdueVacancies(scans)[0]; first.conversation != "other" {
		t.Errorf("the first attempt goes to %+v", first.span)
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
