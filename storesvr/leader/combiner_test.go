package leader

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const commitTime = 2 * time.Millisecond

func echo(seen func([]waitingBatch)) commitRound {
	return func(round []waitingBatch, _ func()) (replies []state.Reply, err error) {
		seen(round)
		time.Sleep(commitTime)
		for _, b := range round {
			replies = append(replies, state.Reply{Move: sets.MoveID(b.Data[0])})
		}
		return replies, nil
	}
}

func never() bool { return false }

func TestBusyCallersShareCommitsAndLoneCallerDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, calls = 32, 50
		var commits, shared atomic.Int32
		c := newCombiner(echo(func(round []waitingBatch) {
			if commits.Add(1) <= calls {
				shared.Add(int32(len(round)))
			}
		}), 100, 4096, never)
		call := func(id byte) time.Duration {
			began, done := time.Now(), make(chan state.Reply, 1)
			c.Add(waitingBatch{Data: []byte{id}, Ops: 1, Callers: 1, Done: func(rep state.Reply, _ error) { done <- rep }})
			if rep := <-done; rep.Move != sets.MoveID(id) {
				t.Errorf("batch %d got the reply to %d", id, rep.Move)
			}
			return time.Since(began)
		}
		var wg sync.WaitGroup
		for id := range byte(callers) {
			wg.Go(func() {
				for range calls {
					time.Sleep(time.Duration(1+id) * 7 * time.Microsecond)
					call(id)
				}
			})
		}
		wg.Wait()
		if n := shared.Load() / calls; n < callers*3/4 {
			t.Errorf("%d of %d callers per commit", n, callers)
		}
		if first, second := call(0), call(0); first > 2*commitTime || second != commitTime {
			t.Errorf("lone calls took %v and %v, a commit takes %v", first, second, commitTime)
		}
	})
}

func TestOneLargeBatchDoesNotDelayTheNextCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCombiner(echo(func([]waitingBatch) {}), 100, 4096, never)
		for _, callers := range []int{1, 20, 1} {
			began, done := time.Now(), make(chan struct{})
			c.Add(waitingBatch{Data: []byte{0}, Ops: callers, Callers: callers, Done: func(state.Reply, error) { close(done) }})
			if <-done; time.Since(began) != commitTime {
				t.Errorf("a batch for %d callers took %v, a commit takes %v", callers, time.Since(began), commitTime)
			}
		}
	})
}

func TestCombinedCommitsPreserveBatchOrderAndRespectSizeLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rounds []string
		c := newCombiner(echo(func(round []waitingBatch) {
			var ids []byte
			for _, b := range round {
				ids = append(ids, b.Data...)
			}
			rounds = append(rounds, string(ids))
		}), 3, 10, never)
		var wg sync.WaitGroup
		for i, ops := range []int{1, 1, 1, 1, 6, 4, 1, 10} {
			wg.Add(1)
			c.Add(waitingBatch{Data: []byte{'a' + byte(i)}, Ops: ops, Done: func(state.Reply, error) { wg.Done() }})
			synctest.Wait()
		}
		wg.Wait()
		if want := []string{"a", "bcd", "ef", "g", "h"}; !slices.Equal(rounds, want) {
			t.Errorf("rounds %q, want %q", rounds, want)
		}
	})
}

func TestCommitErrorIsReportedToEveryBatch(t *testing.T) {
	lost, got := errors.New("leadership lost"), make(chan error, 2)
	c := newCombiner(func([]waitingBatch, func()) ([]state.Reply, error) { return nil, lost }, 10, 10, never)
	for range 2 {
		c.Add(waitingBatch{Done: func(_ state.Reply, err error) { got <- err }})
	}
	if a, b := <-got, <-got; !errors.Is(a, lost) || !errors.Is(b, lost) {
		t.Errorf("got %v and %v", a, b)
	}
}

func slowCommits(took time.Duration, seen func(round []waitingBatch)) *combiner {
	return newCombiner(func(round []waitingBatch, _ func()) ([]state.Reply, error) {
		seen(round)
		time.Sleep(took)
		return make([]state.Reply, len(round)), nil
	}, 1000, 4096, never)
}

func timeCall(c *combiner) time.Duration {
	began, done := time.Now(), make(chan struct{})
	c.Add(waitingBatch{Ops: 1, Callers: 1, Done: func(state.Reply, error) { close(done) }})
	<-done
	return time.Since(began)
}

func TestDistantCallersShareOneCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, calls, took, wayBack = 64, 100, 24 * time.Millisecond, 12 * time.Millisecond
		commits := 0
		c := slowCommits(took, func([]waitingBatch) { commits++ })
		// All callers stop together. Otherwise the few that missed most commits would finish alone.
		var sent atomic.Int64
		var wg sync.WaitGroup
		for id := range callers {
			wg.Go(func() {
				time.Sleep(time.Duration(id) * 2 * took / callers)
				for sent.Add(1) <= callers*calls {
					timeCall(c)
					time.Sleep(wayBack)
				}
			})
		}
		wg.Wait()
		if commits > calls*5/4 {
			t.Errorf("%d commits for %d calls per caller", commits, calls)
		}
	})
}

func TestCallersOnAScheduleAreRarelyDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls, took = 2000, 100 * time.Millisecond
		c := slowCommits(took, func([]waitingBatch) {})
		var total atomic.Int64
		var wg sync.WaitGroup
		for range calls {
			wg.Go(func() { total.Add(int64(timeCall(c))) })
			time.Sleep(5 * time.Millisecond)
		}
		wg.Wait()
		// Without any delay, a call waits for half of the running commit and for its own.
		if mean := time.Duration(total.Load() / calls); mean > took*16/10 {
			t.Errorf("a call takes %v, and a commit %v", mean, took)
		}
	})
}
