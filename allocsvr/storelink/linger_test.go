package storelink

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

type timedExecutor time.Duration

func (e timedExecutor) Execute(_ context.Context, ops []state.Op) ([]state.OpResult, error) {
	time.Sleep(time.Duration(e))
	return make([]state.OpResult, len(ops)), nil
}

type awaitedItem chan struct{}

func (awaitedItem) Fill(*state.Op) bool          { return true }
func (i awaitedItem) Done(state.OpResult, error) { close(i) }

func TestBusyCallersShareBatchesAndLoneCallerDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const commit, callers, calls = 2 * time.Millisecond, 32, 50
		q := NewQueue(QueueConfig{Executor: timedExecutor(commit)})
		defer q.Close()
		call := func() time.Duration {
			began, item := time.Now(), make(awaitedItem)
			if err := q.Submit(Urgent, item); err != nil {
				t.Error(err)
				return 0
			}
			<-item
			return time.Since(began)
		}
		var wg sync.WaitGroup
		for i := range callers {
			wg.Go(func() {
				for range calls {
					time.Sleep(time.Duration(1+i) * 7 * time.Microsecond)
					call()
				}
			})
		}
		for q.Stats().Batches < calls {
			time.Sleep(commit)
		}
		if s := q.Stats(); s.Ops/s.Batches < callers*2/3 {
			t.Errorf("%d of %d callers per batch", s.Ops/s.Batches, callers)
		}
		wg.Wait()
		if first, second := call(), call(); first > commit+lingerMax || second != commit {
			t.Errorf("lone calls took %v and %v, a commit takes %v", first, second, commit)
		}
	})
}
