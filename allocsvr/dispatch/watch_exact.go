package dispatch

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// exactRetryPause separates attempts to watch an exact space on this node.
const exactRetryPause = 50 * time.Millisecond

// watchExact reports changes from the local backend, which serves every key that its Set has in an
// exact space. Unlike a relayed watch, this does not stall when some other AllocSvr freezes. It
// returns when ctx ends or when a key needs another node.
func (r *Request) watchExact(ctx context.Context, opts WatchOptions, report func(*seqpb.KeyValues)) {
	var resumable *keywatch.Resumable
	if opts.Positions {
		resumable = &keywatch.Resumable{Space: r.Items[0].Space.ID, From: opts.Resume}
	}
	for {
		positions := newPositionFilter(len(r.Items), opts.Resume != nil)
		err := r.watchLocal(ctx, 0, resumable, func(m *seqpb.KeyValues) error { return passOn(m, positions, report) })
		if err != nil && !isTransient(codeOf(err)) {
			return
		}
		if !notify.Pause(ctx, exactRetryPause) {
			return
		}
	}
}

// isTransient reports whether a local failure can clear without the help of another AllocSvr.
func isTransient(c seqpb.Code) bool {
	return c == seqpb.Code_CODE_NOT_READY || c == seqpb.Code_CODE_UNAVAILABLE || c == seqpb.Code_CODE_LEASE_EXPIRED
}

// passOn reports the values of a message, and ends the local watch at the first key that fails.
func passOn(m *seqpb.KeyValues, positions *positionFilter, report func(*seqpb.KeyValues)) error {
	if position := positions.filter(m); len(m.Index) > 0 || position != nil {
		report(&seqpb.KeyValues{Index: m.Index, Current: m.Current, Missed: m.Missed, Position: position})
	}
	if len(m.Failures) > 0 {
		return &status.Failure{Code: m.Failures[0].Code, Message: m.Failures[0].Message}
	}
	return nil
}
