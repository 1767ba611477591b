package storelink

import "github.com/seqsvr/seqsvr/storesvr/state"

// SendBatch makes the queue send a batch soon, even if that has no operations. An empty batch is not
// retried.
func (q *Queue) SendBatch() {
	_ = q.Submit(Prefetch, emptyBatch{}) // A full queue sends batches anyway.
}

// emptyBatch is an item without an operation, whose batch is sent all the same.
type emptyBatch struct{}

func (emptyBatch) Fill(*state.Op) bool        { return false }
func (emptyBatch) Done(state.OpResult, error) {}
