package leader

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

func always() bool { return true }

// scripted is a combiner whose commits the test ends. Each batch is named by one letter.
type scripted struct {
	*combiner
	t       *testing.T
	overlap atomic.Bool

	mu      sync.Mutex
	commits map[string]*scriptedCommit
	events  []string
}

type scriptedCommit struct {
	proposed func()
	outcome  chan error
}

func script(t *testing.T, play func(s *scripted)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scripted{t: t, commits: map[string]*scriptedCommit{}}
		s.overlap.Store(true)
		s.combiner = newCombiner(s.commit, 100, 4096, s.overlap.Load)
		play(s)
	})
}

func (s *scripted) note(event string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events = append(s.events, event)
}

func (s *scripted) commit(round []waitingBatch, proposed func()) ([]state.Reply, error) {
	name, c := "", &scriptedCommit{proposed, make(chan error)}
	for _, b := range round {
		name += string(b.Data)
	}
	s.mu.Lock()
	s.commits[name] = c
	s.mu.Unlock()
	s.note("begin " + name)
	return make([]state.Reply, len(round)), <-c.outcome
}

func (s *scripted) add(name string) {
	s.Add(waitingBatch{Data: []byte(name), Ops: 1, Callers: 1, Done: func(_ state.Reply, err error) { s.note(fmt.Sprint(name, " ", err)) }})
	synctest.Wait()
}

func (s *scripted) round(name string) *scriptedCommit {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.commits[name] == nil {
		s.t.Fatalf("round %s has not begun: %q", name, s.events)
	}
	return s.commits[name]
}

// expect checks what has happened since its last call.
func (s *scripted) expect(want ...string) {
	s.t.Helper()
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.events, want) {
		s.t.Errorf("got %q, want %q", s.events, want)
	}
	s.events = nil
}

func (s *scripted) twoInFlight() {
	s.add("a")
	s.round("a").proposed()
	s.add("b")
	s.round("b").proposed()
	s.expect("begin a", "begin b")
}

func TestSecondRoundWaitsUntilTheFirstIsProposed(t *testing.T) {
	script(t, func(s *scripted) {
		s.add("a")
		s.add("b")
		time.Sleep(time.Minute)
		s.expect("begin a")
		s.round("a").proposed()
		s.expect("begin b")
		s.round("a").outcome <- nil
		s.round("b").outcome <- nil
		s.expect("a <nil>", "b <nil>")
	})
}

func TestRoundThatFailsBeforeItsProposalLetsTheNextBegin(t *testing.T) {
	script(t, func(s *scripted) {
		s.add("a")
		s.add("b")
		s.expect("begin a")
		s.round("a").outcome <- errors.New("refused")
		s.round("a").proposed() // A stop can end the commit before its proposal.
		s.round("b").outcome <- nil
		synctest.Wait()
		s.events = slices.DeleteFunc(s.events, func(e string) bool { return e == "begin b" })
		s.expect("a refused", "b <nil>")
	})
}

func TestTwoRoundsAreAnsweredInOrderEachWithItsOwnError(t *testing.T) {
	lost := errors.New("lost")
	for _, outcomes := range [][2]error{{nil, nil}, {lost, nil}, {nil, lost}, {lost, lost}} {
		script(t, func(s *scripted) {
			s.twoInFlight()
			s.round("b").outcome <- outcomes[1]
			s.expect()
			s.round("a").outcome <- outcomes[0]
			s.expect(fmt.Sprint("a ", outcomes[0]), fmt.Sprint("b ", outcomes[1]))
		})
	}
}

func TestNoMoreThanTwoRoundsAreInFlight(t *testing.T) {
	script(t, func(s *scripted) {
		s.twoInFlight()
		s.add("c")
		s.add("d")
		time.Sleep(time.Minute)
		s.expect()
		s.round("a").outcome <- nil
		s.expect("a <nil>", "begin cd")
		s.round("b").outcome <- nil
		s.round("cd").outcome <- nil
		s.expect("b <nil>", "c <nil>", "d <nil>")
	})
}

func TestSerialRoundWaitsForBothRoundsInFlight(t *testing.T) {
	script(t, func(s *scripted) {
		s.add("a")
		s.round("a").proposed()
		s.add("b")
		s.overlap.Store(false)
		s.round("b").proposed()
		s.round("a").outcome <- nil
		s.expect("begin a", "begin b", "a <nil>")
		s.add("c")
		s.expect()
		s.round("b").outcome <- nil
		s.expect("b <nil>", "begin c")

		s.overlap.Store(true)
		s.round("c").proposed()
		s.add("d")
		s.expect()
		s.round("c").outcome <- nil
		s.expect("c <nil>", "begin d")
		s.round("d").outcome <- nil
		s.expect("d <nil>")
	})
}

func TestRoundsAreStaggeredByTheFastestSuccessfulCommit(t *testing.T) {
	script(t, func(s *scripted) {
		for _, c := range []struct {
			name string
			took time.Duration
			err  error
		}{{"x", time.Hour, nil}, {"y", 100 * time.Millisecond, nil}, {"z", time.Microsecond, errors.New("refused")}} {
			s.add(c.name)
			time.Sleep(c.took)
			s.round(c.name).outcome <- c.err
			synctest.Wait()
		}
		s.events = nil
		s.add("a") // No commit is in flight, so it begins at once.
		s.round("a").proposed()
		s.add("b")
		time.Sleep(34 * time.Millisecond)
		s.expect("begin a")
		time.Sleep(time.Millisecond)
		s.expect("begin b")
		s.round("a").outcome <- nil
		s.round("b").outcome <- nil
	})
}

func TestOverlapShortensTheWaitOfCallersOnASchedule(t *testing.T) {
	const calls, took = 2000, 100 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		c := newCombiner(func(round []waitingBatch, proposed func()) ([]state.Reply, error) {
			proposed()
			time.Sleep(took)
			return make([]state.Reply, len(round)), nil
		}, 1000, 4096, always)
		var total atomic.Int64
		var wg sync.WaitGroup
		for range calls {
			wg.Go(func() { total.Add(int64(timeCall(c))) })
			time.Sleep(3 * time.Millisecond)
		}
		wg.Wait()
		// A serial call waits for half of the running commit and for its own.
		if mean := time.Duration(total.Load() / calls); mean > took*13/10 {
			t.Errorf("a call takes %v, and a commit %v", mean, took)
		}
	})
}

func TestOverlappingRoundDoesNotWaitForTheCallersOfSerialRounds(t *testing.T) {
	script(t, func(s *scripted) {
		s.overlap.Store(false)
		for _, name := range []string{"x", "y"} {
			s.Add(waitingBatch{Data: []byte(name), Ops: 64, Callers: 64, Done: func(state.Reply, error) {}})
			time.Sleep(time.Second)
			s.round(name).outcome <- nil
			synctest.Wait()
		}
		s.overlap.Store(true)
		s.Add(waitingBatch{Data: []byte("a"), Ops: 64, Callers: 64, Done: func(state.Reply, error) {}})
		s.round("a").proposed()
		s.add("b")
		s.expect("begin x", "begin y", "begin a", "begin b")
		s.round("a").outcome <- nil
		s.round("b").outcome <- nil
	})
}
