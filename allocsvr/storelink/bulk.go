package storelink

import (
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Throttle returns the throttle that this node's bulk work must pass before it is submitted.
func (q *Queue) Throttle() *admission.Throttle { return q.throttle }

// SubmitPiece is like Submit for bulk work. It ends the piece once the items are answered or refused.
func (q *Queue) SubmitPiece(p *admission.Piece, l Lane, items []Item) error {
	if len(items) == 0 {
		p.Done()
		return nil
	}
	left := &pieceLeft{piece: p, items: len(items)}
	wrapped := make([]Item, len(items))
	for i, it := range items {
		wrapped[i] = pieceItem{it, left}
	}
	err := q.Submit(l, wrapped...)
	if err != nil {
		p.Done()
		return err
	}
	if l == Prefetch {
		q.Hurry()
	}
	return nil
}

// pieceLeft counts the unanswered items of a piece. Only the queue's goroutine changes it.
type pieceLeft struct {
	piece *admission.Piece
	items int
}

type pieceItem struct {
	Item
	left *pieceLeft
}

func (it pieceItem) Done(res state.OpResult, err error) {
	it.Item.Done(res, err)
	it.left.items--
	if it.left.items == 0 {
		it.left.piece.Done()
	}
}
