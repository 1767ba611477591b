package dispatch

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// exactRetryPause separates attempts to watch an exact space on this node.
const exactRetryPause = 50 * time.Millisecond

// watchExact reports changes from the local backend, which serves every key that its Set has in an
// exact space. Unlike a relayed watch, this does not stall when some other AllocSvr freezes. It
// returns when ctx ends or when a key needs another node.
func (r *Request) watchExact(ctx context.Context, report func(*seqpb.KeyValues)) {
	for {
		err := r.watchLocal(0, localStream{ctx, report})
		if err != nil && !passing(codeOf(err)) {
			return
		}
		if !notify.Pause(ctx, exactRetryPause) {
			return
		}
	}
}

// passing reports whether a local failure can clear without the help of another AllocSvr.
func passing(c seqpb.Code) bool {
	return c == seqpb.Code_CODE_NOT_READY || c == seqpb.Code_CODE_UNAVAILABLE || c == seqpb.Code_CODE_LEASE_EXPIRED
}

// localStream passes values on, and ends the local watch at the first key that fails.
type localStream struct {
	ctx    context.Context
	report func(*seqpb.KeyValues)
}

func (s localStream) Context() context.Context { return s.ctx }

func (s localStream) Send(m *seqpb.KeyValues) error {
	if len(m.Index) > 0 {
		s.report(&seqpb.KeyValues{Index: m.Index, Current: m.Current, Missed: m.Missed})
	}
	if len(m.Failures) > 0 {
		return &status.Failure{Code: m.Failures[0].Code, Message: m.Failures[0].Message}
	}
	return nil
}

// probes lets the watches of a node share their probes, so that idle streams do not each read the stores.
type probes struct {
	turn chan struct{}
	// passed is when the last successful probe began.
	passed atomic.Pointer[time.Time]
}

// probe fails unless this node has just read a key of an exact space, or can do so within the timeout.
// That needs a leader with a quorum.
func (r *Request) probe(ctx context.Context, timeout time.Duration) error {
	p, began := &r.p.probes, time.Now()
	// The wait is short, because another watch may be probing a Set that is down.
	waitOver := time.NewTimer(timeout / 8)
	defer waitOver.Stop()
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-waitOver.C:
	}
	if passed := p.passed.Load(); passed != nil && began.Sub(*passed) < timeout/4 {
		return nil
	}
	err := r.readFirstKey(ctx, timeout)
	if err == nil {
		p.passed.Store(&began)
	}
	return err
}

// readFirstKey reads the watch's first key. The read is not authorized, charged or counted again.
func (r *Request) readFirstKey(ctx context.Context, timeout time.Duration) error {
	it := &r.Items[0]
	read := &Request{
		Items: []Item{{Space: it.Space, Key: it.Key, Name: it.Name}}, Timeout: timeout,
		p: r.p, op: Current, caller: Caller{Protocol: r.caller.Protocol, Context: ctx},
		progress: progress{admitted: true, strict: true},
	}
	defer read.releaseKeys()
	if err := cmp.Or(read.Run(), read.Err()); err != nil {
		return status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node cannot read the counters: %v; watch on another node", err)
	}
	return nil
}
