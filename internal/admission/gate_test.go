package admission

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const (
	ms = time.Millisecond
	// The modelled service answers capacity calls of callKeys keys in a second.
	capacity = 200
	callKeys = 50
)

// service is a StoreWindow in front of a server that works on one call at a time, on a simulated clock.
type service struct {
	gate    *StoreWindow
	running sync.WaitGroup

	mu sync.Mutex
	// free is when the server has finished its backlog. Each answer then takes disk longer.
	free time.Time
	disk time.Duration
}

// tally counts calls by outcome. A wasted call was answered after its caller had left.
type tally struct {
	served, refused, wasted int
	longest, longestInside  time.Duration
}

func simulate(t *testing.T, run func(*testing.T, *service)) {
	synctest.Test(t, func(t *testing.T) { run(t, &service{gate: NewNode(func() {}).commits}) })
}

func calls(user string, timeout time.Duration) Work {
	return Work{User: user, Keys: callKeys, Timeout: timeout}
}

func (s *service) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *service) call(work Work, into *tally) {
	began := time.Now()
	room, err := s.gate.Wait(context.Background(), work)
	if err != nil {
		s.change(func() { into.refused++ })
		return
	}
	sent := time.Now()
	var takes time.Duration
	s.change(func() {
		s.free = sent.Add(max(s.free.Sub(sent), 0) + time.Second/capacity)
		takes = s.free.Sub(sent) + s.disk
	})
	time.Sleep(takes)
	s.gate.Answered(sent, work.Keys)
	room.Leave()
	s.change(func() {
		into.longest, into.longestInside = max(into.longest, time.Since(began)), max(into.longestInside, takes)
		if time.Since(began) > work.Timeout {
			into.wasted++
		} else {
			into.served++
		}
	})
}

// offer starts calls at a fixed rate. The result is complete after s.running.Wait.
func (s *service) offer(work Work, perSecond int, d time.Duration) *tally {
	result := new(tally)
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second / time.Duration(perSecond)) {
		s.running.Go(func() { s.call(work, result) })
	}
	return result
}

func TestSurgeIsServedAtFullRateAndTheRestRefused(t *testing.T) {
	for _, rate := range []int{capacity * 3 / 2, capacity * 3, capacity * 10} {
		simulate(t, func(t *testing.T, s *service) {
			var light *tally
			s.running.Go(func() { light = s.offer(calls("other", time.Second), 5, 10*time.Second) })
			s.offer(calls("app", time.Second), rate, 2*time.Second)
			surge := s.offer(calls("app", time.Second), rate, 8*time.Second)
			s.offer(calls("app", time.Second), capacity*4/10, 2*time.Second)
			after := s.offer(calls("app", time.Second), capacity*4/10, time.Second)
			s.running.Wait()
			if surge.served < 8*capacity*9/10 || surge.wasted > 0 || surge.longestInside > 2*storeTarget {
				t.Errorf("at %d calls a second: %+v", rate, surge)
			}
			if surge.longest > 800*ms {
				t.Errorf("a call ended after %v, which leaves no margin for a slower answer", surge.longest)
			}
			if light.refused > 0 || light.longest > 300*ms {
				t.Errorf("another user: %+v", light)
			}
			if after.refused > 0 || after.longest > 10*ms {
				t.Errorf("afterwards: %+v", after)
			}
		})
	}
}

func TestBurstThatFitsItsDeadlinesSucceeds(t *testing.T) {
	simulate(t, func(t *testing.T, s *service) {
		for _, timeout := range []time.Duration{time.Second, 5 * time.Second} {
			burst := s.offer(calls("app", timeout), 1000*capacity, timeout*8/10/1000)
			s.running.Wait()
			if burst.refused+burst.wasted > 0 {
				t.Errorf("with %v: %+v", timeout, burst)
			}
		}
	})
}

func TestSurgeWithoutDeadlinesIsAnsweredWithinASecond(t *testing.T) {
	simulate(t, func(t *testing.T, s *service) {
		work := calls("app", 5*time.Second)
		work.Guessed = true
		surge := s.offer(work, 3*capacity, 5*time.Second)
		s.running.Wait()
		if surge.longest > time.Second || surge.served < 5*capacity*9/10 {
			t.Errorf("%+v", surge)
		}
	})
}

func TestPatientSurgeDoesNotStarveOtherCallsOfItsFlow(t *testing.T) {
	withoutDeadline := calls("app", 5*time.Second)
	withoutDeadline.Guessed = true
	for _, work := range []Work{withoutDeadline, calls("app", time.Second), calls("app", 2*time.Second)} {
		simulate(t, func(t *testing.T, s *service) {
			s.running.Go(func() { s.offer(calls("app", 5*time.Second), 3*capacity, 8*time.Second) })
			light := s.offer(work, 5, 8*time.Second)
			s.running.Wait()
			if light.served != 40 {
				t.Errorf("%+v: %+v", work, light)
			}
		})
	}
}

func TestSlowDiskIsNoOverload(t *testing.T) {
	for _, rate := range []int{capacity / 10, capacity * 7 / 10} { // The second does not fit the initial window.
		simulate(t, func(t *testing.T, s *service) {
			work := calls("app", 5*time.Second)
			s.offer(work, rate, time.Second)
			s.change(func() { s.disk = 400 * ms })
			onset, later := s.offer(work, rate, 20*time.Second), s.offer(work, rate, 5*time.Second)
			s.running.Wait()
			if onset.refused+onset.wasted > 0 || later.longest > 410*ms {
				t.Errorf("at %d calls a second: at first %+v, later %+v", rate, onset, later)
			}

			s.change(func() { s.disk = 0 })
			s.offer(work, rate, time.Second)
			s.offer(work, 3*capacity, 3*time.Second)
			surge := s.offer(work, 3*capacity, time.Second)
			s.running.Wait()
			if surge.longestInside > 2*storeTarget {
				t.Errorf("the window still allows for the slow disk: %+v", surge)
			}
		})
	}
}

func TestElectionRefusesNothing(t *testing.T) {
	for _, guessed := range []bool{false, true} {
		simulate(t, func(t *testing.T, s *service) {
			work := calls("app", 5*time.Second)
			work.Guessed = guessed
			s.offer(work, capacity*6/10, time.Second)
			s.change(func() { s.free = time.Now().Add(2 * time.Second) })
			during, after := s.offer(work, capacity*6/10, 6*time.Second), s.offer(work, capacity*6/10, time.Second)
			s.running.Wait()
			if during.refused+during.wasted > 0 || after.longest > 10*ms {
				t.Errorf("guessed %v: during %+v, after %+v", guessed, during, after)
			}
		})
	}
}

func TestWaitInAStallIsNotCalledOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFixedGate(1, nil)
		held := g.Take(1)
		if _, err := g.Wait(t.Context(), calls("app", time.Second)); !errors.Is(err, ErrStalled) {
			t.Errorf("got %v", err)
		}
		held.Leave()
		held.Leave()
		if g.full() || g.Load() != 0 || g.hasQueued() {
			t.Errorf("the empty Gate has a load of %v", g.Load())
		}
	})
}

func TestOneLargeRequestLeavesRoom(t *testing.T) {
	g := NewNode(func() {}).commits
	if g.Take(1_000_000); g.full() {
		t.Error("small requests would wait")
	}
}

func TestClassesShareByPriorityAndNoneStarves(t *testing.T) {
	var q queue
	for range 1000 {
		for _, c := range []Class{Routes, Read, Allocation} {
			q.add(time.Time{}, Work{Class: c, Keys: 1})
		}
	}
	var admitted [3]int
	for range 210 {
		admitted[q.next().Class]++
		q.remove(q.next(), true)
	}
	if admitted != [3]int{160, 40, 10} {
		t.Errorf("admitted by class: %v", admitted)
	}
}

func TestUsersShareEquallyHoweverManyFlowsTheyHave(t *testing.T) {
	var q queue
	for range 1000 {
		for _, group := range []string{"a", "b", "c", "d"} {
			q.add(time.Time{}, Work{User: "many", Group: group, Keys: 1})
		}
		q.add(time.Time{}, Work{User: "one", Keys: 1})
	}
	admitted := map[string]int{}
	for range 400 {
		admitted[q.next().User]++
		q.remove(q.next(), true)
	}
	if admitted["one"] != 200 {
		t.Errorf("admitted by user: %v", admitted)
	}
	for !q.empty() {
		q.remove(q.next(), false)
	}
	if len(q.sharing) > 0 {
		t.Errorf("an empty queue still counts %v", q.sharing)
	}
}

func TestWindowThatIsNotFullShrinksOnlyOnEvidence(t *testing.T) {
	w, now := storeLimit{limit: storeInitial}, time.Unix(1000, 0)
	slowRound := func(congested bool) int {
		now = now.Add(400 * ms)
		w.answered(now, now.Add(-400*ms), 1, 2000, congested)
		return w.limit
	}
	if distant, congested := slowRound(false), slowRound(true); distant != storeInitial || congested != 1000 {
		t.Errorf("limit %d at a distant node, and %d at a congested one", distant, congested)
	}
	for range 3 {
		w.timedOut(now.Add(ms), now, 1000)
	}
	if w.limit != 500 {
		t.Errorf("limit %d after the refusals of one round, want one halving", w.limit)
	}
	if now = now.Add(time.Hour); slowRound(false) != storeInitial {
		t.Errorf("limit %d after an idle hour", w.limit)
	}
}

func TestBudgetCoversAFailoverButNotALastingOverload(t *testing.T) {
	var b Budget
	now := time.Unix(1000, 0)
	expect := func(when string, want int) {
		t.Helper()
		got := 0
		for got < 100 && b.Spend(now) {
			got++
		}
		if got != want {
			t.Errorf("%s: %d requests, want %d", when, got, want)
		}
	}
	expect("at first", 20)
	for range 55 {
		b.Earn()
	}
	expect("after 55 replies", 5)
	now = now.Add(time.Second)
	expect("a second later", 2)
	now = now.Add(time.Hour)
	b.Freeze(now)
	expect("while congested", 0)
	now = now.Add(congestedFor)
	expect("afterwards", 20)
}

func TestNodeNamesWhoOverloadsItUntilThatEnds(t *testing.T) {
	simulate(t, func(t *testing.T, s *service) {
		n := NewNode(func() {})
		s.gate = n.Stores(Allocation)
		s.running.Go(func() { s.offer(calls("other", time.Second), 5, 8*time.Second) })
		s.offer(calls("app", time.Second), 3*capacity, 2*time.Second)
		if by := n.OverloadedBy(); by != "" || !n.Congested(Allocation) || n.Congested(Read) {
			t.Errorf("a short burst must only congest its own class, got %q", by)
		}
		s.offer(calls("app", time.Second), 3*capacity, 6*time.Second)
		if by := n.OverloadedBy(); by != "allocation requests of user app" || n.Delay() < 400*ms {
			t.Errorf("overloaded by %q, with a delay of %v", by, n.Delay())
		}
		if all := n.Refusals(); all[Source{Allocation, "app"}] == 0 || all[Source{Allocation, "other"}] != 0 {
			t.Errorf("refusals: %v", all)
		}
		s.running.Wait()
		time.Sleep(historySeconds * time.Second)
		if n.OverloadedBy() != "" || n.Delay() != 0 || n.Congested(Allocation) {
			t.Error("the idle node is still overloaded")
		}
	})
}

func TestRequestsTakeTurnsOnlyWhileTheSchedulerLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := NewNode(func() {})
		if n.NeedsTurn(1) {
			t.Error("an idle node makes requests take turns")
		}
		n.lag.mu.Lock()
		n.lag.due = n.lag.due.Add(-10 * lagMax) // The probe will run that much too late.
		n.lag.mu.Unlock()
		measure := func() bool {
			synctest.Sleep(lagProbeEvery)
			return n.NeedsTurn(1)
		}
		if !measure() {
			t.Error("the delay went unnoticed")
		}
		for range 10 {
			measure()
		}
		if measure() {
			t.Error("the turns outlast the delay")
		}
	})
}

func TestPollsArePacedOnlyDuringCongestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := NewNode(func() {})
		n.polls = newFixedGate(1, nil)
		for _, want := range []time.Duration{0, 4 * pollRest} {
			began := time.Now()
			for range 5 {
				testenv.Must(t, n.AwaitPoll(t.Context(), Work{Keys: 1, Timeout: time.Second}))
			}
			if took := time.Since(began); took != want {
				t.Errorf("five polls took %v, want %v", took, want)
			}
			n.turns.queuedAt.Store(&began)
		}
	})
}

func TestLightFlowsPassASurgeWithinABound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewNode(func() {}).Stores(Allocation)
		for !g.full() {
			g.Take(100)
		}
		enters := func(user string, keys int, timeout time.Duration) bool {
			_, err := g.Wait(t.Context(), Work{User: user, Keys: keys, Timeout: timeout})
			return err == nil
		}
		go enters("surge", 100, time.Hour)
		synctest.Wait()
		if enters("surge", 1, ms) || enters("large", 100, ms) {
			t.Error("heavy work has passed the queue")
		}
		for i := range spareKeys + 1 {
			if got := enters("light", 1, ms); got != (i < spareKeys) {
				t.Errorf("light key %d entered: %v", i, got)
			}
		}
	})
}

func TestCongestionDoesNotShrinkTheWindowForDistantStores(t *testing.T) {
	w, now := storeLimit{limit: storeInitial}, time.Unix(1000, 0)
	for round := range 40 {
		now = now.Add(300 * ms)
		w.answered(now, now.Add(-300*ms), 1, 100, round >= 20)
	}
	if w.limit != storeInitial {
		t.Errorf("the limit is %d, although the delay has not changed", w.limit)
	}
}

func TestAbandonedCommitShrinksTheWindowOnlyOnABusyNode(t *testing.T) {
	for name, c := range map[string]struct {
		lag, waited         time.Duration
		shrinks, overloaded bool
	}{
		"short of CPU":  {10 * lagMax, 400 * ms, true, true},
		"slow disk":     {0, 400 * ms, false, false},
		"short timeout": {10 * lagMax, 10 * ms, false, false},
		"cut off":       {10 * lagMax, 800 * ms, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, sent := NewNode(func() {}), time.Now()
			g := n.Stores(Allocation)
			g.Answered(sent, 1)
			g.Take(1000)
			time.Sleep(c.waited)
			n.lag.read()
			n.lag.mean.Store(int64(c.lag))
			got := [...]bool{n.Abandoned(sent), g.latency.Limit() >= c.waited}
			if slices.Contains(got[:], !c.overloaded) || g.full() != c.shrinks {
				t.Errorf("%s: overloaded and slow are %v, at a load of %v", name, got, g.Load())
			}
		})
	}
}

func TestBurstAtSlowStoresIsNoCongestionUnlessTheCPUIsShort(t *testing.T) {
	const commit = 180 * ms
	for lag, wantQueue := range map[time.Duration]bool{0: false, lagMax: true} {
		synctest.Test(t, func(t *testing.T) {
			n, began := laggingNode(lag), time.Now()
			var burst sync.WaitGroup
			for range 100 {
				burst.Go(func() {
					room, err := n.commits.Wait(t.Context(), Work{Keys: 100, Timeout: 5 * time.Second})
					testenv.Must(t, err)
					defer room.Leave()
					sent := time.Now()
					time.Sleep(commit)
					n.commits.Answered(sent, 100)
				})
			}
			burst.Wait()
			if took := time.Since(began); n.Congested(Allocation) != wantQueue || (took > 2*commit) != wantQueue {
				t.Errorf("with a scheduling delay of %v: congested %v after %v", lag, n.Congested(Allocation), took)
			}
		})
	}
}
