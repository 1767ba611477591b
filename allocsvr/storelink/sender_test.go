package storelink

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// sentBatch is a batch that waits for the test to answer it.
type sentBatch struct {
	steps []terms.Seq
	done  func(func() ([]state.OpResult, error))
}

func (b sentBatch) answer(err error) {
	b.done(func() ([]state.OpResult, error) { return make([]state.OpResult, len(b.steps)), err })
}

type manualPipeline struct {
	sent chan sentBatch
}

func (manualPipeline) bulkThrottle() *admission.Throttle { return new(admission.Throttle) }

func (manualPipeline) depth() (int, <-chan struct{}) { return 3, nil }

func (p manualPipeline) start(ops []state.Op, _ int, done func(func() ([]state.OpResult, error))) {
	b := sentBatch{done: done}
	for _, op := range ops {
		b.steps = append(b.steps, op.Step)
	}
	p.sent <- b
}

// pipelined runs f against a new queue and passes it two helpers. The first submits an item. The
// second checks which batches were sent since the previous check.
func pipelined(t *testing.T, f func(add func(Lane, terms.Seq), expect func(string) []sentBatch)) {
	synctest.Test(t, func(t *testing.T) {
		p := manualPipeline{sent: make(chan sentBatch, 10)}
		q := NewQueue(QueueConfig{Executor: p})
		defer q.Close()
		f(func(l Lane, step terms.Seq) {
			submit(t, q, l, &item{step: step})
			synctest.Wait()
		}, func(want string) (batches []sentBatch) {
			t.Helper()
			time.Sleep(time.Second)
			got := ""
			for len(p.sent) > 0 {
				batches = append(batches, <-p.sent)
				got += fmt.Sprint(batches[len(batches)-1].steps)
			}
			if got != want {
				t.Fatalf("sent %q, want %q", got, want)
			}
			return batches
		})
	})
}

func TestReservationBatchesArePipelinedUpToInFlightLimit(t *testing.T) {
	pipelined(t, func(add func(Lane, terms.Seq), expect func(string) []sentBatch) {
		for step := range terms.Seq(5) {
			add(Urgent, step)
		}
		expect("[0][1][2]")[0].answer(nil)
		expect("[3 4]")
	})
}

func TestBatchWithReleaseIsNeverSentConcurrentlyWithOthers(t *testing.T) {
	pipelined(t, func(add func(Lane, terms.Seq), expect func(string) []sentBatch) {
		add(Urgent, 1)
		add(Release, 2)
		add(Urgent, 3)
		expect("[1]")[0].answer(nil)
		release := expect("[3 2]")[0]
		add(Urgent, 4)
		expect("")
		release.answer(nil)
		expect("[4]")
	})
}

func TestFailedBatchesAreRetriedInOrderAfterOtherBatchesFinish(t *testing.T) {
	pipelined(t, func(add func(Lane, terms.Seq), expect func(string) []sentBatch) {
		for step := range terms.Seq(3) {
			add(Urgent, step)
		}
		sent, lost := expect("[0][1][2]"), errors.New("reply lost")
		sent[2].answer(lost)
		sent[0].answer(lost)
		add(Release, 9)
		expect("")
		sent[1].answer(nil)
		expect("[0 2 9]")
	})
}

func TestOperationsOfAFailoverDoNotCountAsWritesForKeys(t *testing.T) {
	ops := []state.Op{{Kind: state.OpTakeOver}, {Kind: state.OpRelease}, {Kind: state.OpPack}, {Kind: state.OpAccept}, {Kind: state.OpReserve}, {Kind: state.OpAlloc}}
	if got := countKeyOps(ops); got != 2 {
		t.Errorf("got %d, want 2", got)
	}
}
