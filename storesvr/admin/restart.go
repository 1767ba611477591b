package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// restartReplyTimeout limits the wait for an AllocSvr's reply. The AllocSvr tests its new
	// binary before it replies.
	restartReplyTimeout = 20 * time.Second
	// successorTimeout limits the wait for the restarted process. It is long because the old
	// process may have to release all its keys first.
	successorTimeout = 2 * time.Minute
	restartPoll      = 2 * time.Millisecond
)

// Restart restarts an AllocSvr in place, and returns when the new process has renewed the lease.
func (svc *Service) Restart(ctx context.Context, q *seqpb.RestartRequest) (rep *seqpb.RestartReply, err error) {
	rep = &seqpb.RestartReply{}
	defer func() {
		svc.refused(&rep.Refusal, &err)
		svc.note(ctx, "restart", q.Node, fmt.Sprintf("back after %d ms, %d sections moved, %d lost", rep.Ms, rep.Moved, rep.Lost), rep.Refusal, err)
	}()
	leading, err := svc.leading()
	if err != nil {
		return rep, err
	}
	if _, already := svc.restarting.LoadOrStore(q.Node, true); already {
		return rep, status.Invalidf("node %q is being restarted already: see seqctl nodes", q.Node)
	}
	defer svc.restarting.Delete(q.Node)
	w, before := svc.watchNode(q.Node), svc.leader.Serving(q.Node)
	var addr string
	if err := svc.group.Read(func(st *state.State) {
		if s := st.Meta.Sessions[before.ID]; s != nil {
			addr = s.Addr
		}
		w.note(&st.Meta)
	}); err != nil {
		return rep, err
	}
	if addr == "" || svc.cfg.DialAlloc == nil {
		return rep, status.Invalidf(status.UnknownAlloc+" %q that serves", q.Node)
	}
	c, err := svc.cfg.DialAlloc(addr)
	if err != nil {
		return rep, err
	}
	defer c.Close()
	svc.leader.ExpectRestart(before.ID)
	asked, cancel := context.WithTimeout(ctx, restartReplyTimeout)
	defer cancel()
	next, err := c.GoOnAnew(asked, q)
	if err != nil {
		return rep, status.Invalidf("node %q gives no answer at %s (%v): if it hangs, end its process, and the next one resumes from its arena", q.Node, addr, err)
	}
	if rep.Refusal = next.Refusal; rep.Refusal != nil {
		return rep, nil
	}
	return rep, w.awaitSuccessor(ctx, leading, before, next.HandsBack, rep)
}

// awaitSuccessor waits until the restarted AllocSvr's new process is serving.
func (w *drainWatch) awaitSuccessor(ctx, leading context.Context, before lease.Session, releases bool, rep *seqpb.RestartReply) error {
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	w.began = time.Now()
	for now := before; now == before || now == (lease.Session{}); now = w.leader.Serving(w.node) {
		gone := false
		if err := w.group.Read(func(st *state.State) { gone = !releases && !knowsNode(&st.Meta, w.node) }); err != nil {
			return err
		}
		switch {
		case gone:
			return status.Invalidf("node %q has not come back within its lease, and others have its sections: its log says why", w.node)
		case leading.Err() != nil:
			return status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "node %q is restarting, and the store leader has changed: check whether it is back", w.node)
		case !notify.Pause(ctx, restartPoll):
			return status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "node %q is not back yet: its log says why", w.node)
		}
	}
	p, err := w.progress()
	if err != nil {
		return err
	}
	rep.Ms, rep.Moved, rep.Lost = p.Ms, p.Moved, uint32(p.Lost)
	resumed := w.leader.Serving(w.node).ID == before.ID
	return w.group.Read(func(st *state.State) {
		if !resumed {
			abandoned := uint32(len(st.Owned(before.ID)))
			rep.Moved, rep.Lost = rep.Moved+abandoned, rep.Lost+abandoned
		}
		for _, s := range st.Meta.Sessions {
			if s.Node == w.node {
				rep.Version = s.Version
			}
		}
	})
}
