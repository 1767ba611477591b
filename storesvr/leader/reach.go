package leader

import (
	"context"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A heartbeat proves only that an AllocSvr can reach the leader, not that clients can reach the
// AllocSvr. The leader therefore probes each AllocSvr's advertised address.

// Probe connects to addr as a client would. It fails unless the named node of this cluster answers.
type Probe func(ctx context.Context, node, addr string) error

const (
	probeEvery   = 500 * time.Millisecond
	probeTimeout = 1500 * time.Millisecond
	// unreachableAfter is how long probes must fail before a node loses its sections.
	unreachableAfter = 2 * time.Second
	// probesToRecover is how many consecutive probes an unreachable node must pass, so that a
	// flapping link does not move sections back and forth.
	probesToRecover = 3
)

type reach uint8

const (
	// reachable means that the leader can connect to the node, or that probing is disabled.
	reachable reach = iota
	// unchecked means that the leader's first attempt to connect to the node is still running.
	// Until that attempt ends, the leader assigns no sections to any node.
	unchecked
	// unconfirmed means that the leader has not yet managed to connect to the node. The node keeps its
	// sections but gets no new ones.
	unconfirmed
	// unreachable means that probes keep failing although the node is running.
	unreachable
)

// reachability tracks the results of probing one AllocSvr's address. It is guarded by term.mu.
type reachability struct {
	reach     reach
	reason    string
	successes int
	// failing is set while probes fail. The two times are the start and end of the first failed
	// probe.
	failing                    bool
	failingSince, firstFailure time.Duration
}

// record updates a node's reachability with a probe's result. It marks a node as unreachable only
// if the node still sent heartbeats after the first failed probe. A crashed node loses its sections
// through lease expiry instead.
func (r *reachability) record(err error, began, ended, heard time.Duration) {
	if err == nil {
		r.failing = false
		r.successes++
		if r.reach != unreachable || r.successes >= probesToRecover {
			r.reach = reachable
		}
		return
	}
	r.successes, r.reason = 0, fmt.Sprintf("%.300s", strings.ToValidUTF8(err.Error(), "?"))
	if !r.failing {
		r.failing, r.failingSince, r.firstFailure = true, began, ended
	}
	switch {
	case heard > r.firstFailure && ended-r.failingSince >= unreachableAfter:
		r.reach = unreachable
	case r.reach == unchecked:
		r.reach = unconfirmed
	}
}

func (st *stream) probe(ctx context.Context) {
	t := st.term
	for running := true; running; running = notify.Pause(ctx, probeEvery) {
		t.mu.Lock()
		began, heard := t.l.cfg.Clock.Now(), t.liveness.last[st.session]
		t.mu.Unlock()
		bounded, cancel := context.WithTimeout(ctx, probeTimeout)
		err := t.l.cfg.Probe(bounded, st.node, st.addr)
		cancel()
		if ctx.Err() != nil {
			return
		}
		t.mu.Lock()
		before := st.reach
		st.record(err, began, t.l.cfg.Clock.Now(), heard)
		after := st.reach
		t.failedProbes[st.node] = after != reachable
		t.mu.Unlock()
		if after == before {
			continue
		}
		t.poke()
		switch {
		case after == unreachable:
			t.log.Warn("an AllocSvr is unreachable at its advertised address", zap.String("node", st.node), zap.String("addr", st.addr), zap.Error(err))
			t.l.cfg.Events.Note(state.Event{Kind: "node unreachable", About: st.node, Detail: "at " + st.addr})
		case before == unreachable:
			t.l.cfg.Events.Note(state.Event{Kind: "node reachable", About: st.node, Detail: "at " + st.addr})
		}
	}
}

// firstReach returns the reachability of a node that has just connected. Section assignment
// normally pauses until the node has been probed. It does not pause for a node that failed earlier
// probes, whose reconnects could otherwise stall it forever. The caller must hold t.mu.
func (t *term) firstReach(node string) reach {
	switch {
	case t.l.cfg.Probe == nil:
		return reachable
	case t.failedProbes[node]:
		return unconfirmed
	}
	return unchecked
}

func (s *situation) awaitsProbes() bool {
	for _, r := range s.reach {
		if r == unchecked && !s.releasing {
			return true
		}
	}
	return false
}

// avoidUnreachable keeps sections away from nodes that fail their probes. It does nothing if no
// healthy node is left, because the leader's own network may be at fault.
func (s *situation) avoidUnreachable(sessions []placement.Session) {
	alternative := false
	for _, ses := range sessions {
		alternative = alternative || (s.reach[ses.ID] == reachable && ses.Contact == placement.Heard && !ses.Draining && !ses.Leaving)
	}
	if !alternative {
		return
	}
	for i := range sessions {
		switch ses := &sessions[i]; s.reach[ses.ID] {
		case unreachable:
			ses.Draining = true
		case unconfirmed:
			ses.Contact = max(ses.Contact, placement.Silent)
		case reachable, unchecked:
		}
	}
}

// redirect records when, and in which Raft term, this follower last redirected an AllocSvr to the
// leader.
type redirect struct {
	term uint64
	at   time.Duration
}

// SinceRedirect returns how long ago this store last redirected an AllocSvr to the current leader.
func (l *Leader) SinceRedirect() (ago time.Duration, ok bool) {
	r := l.redirected.Load()
	if r == nil || r.term != l.group.Status().Term {
		return 0, false
	}
	return l.cfg.Clock.Now() - r.at, true
}

// SinceContact returns the time since this leader last received a message from any AllocSvr. It
// returns 0 on a follower.
func (l *Leader) SinceContact() time.Duration {
	if l.acting() == nil {
		return 0
	}
	return l.cfg.Clock.Now() - time.Duration(l.contacted.Load())
}
