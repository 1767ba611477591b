package dispatch

import (
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A request's time is divided by what it waits for. The clock is read only when that changes, so a request
// that is answered from memory pays nothing.

// reportedFrom is the time from which a reply says how long the node took. It is above the commit of
// a fast disk, so that most replies stay short.
const reportedFrom = 10 * time.Millisecond

// timing is shared by the commands of a Redis pipeline, which are timed together.
type timing struct {
	// waited is set once the request has left the state traffic.Other. The next three fields are zero until then.
	waited bool
	state  traffic.Cause
	// since is when the state began, relative to the request's start.
	since time.Duration
	times traffic.Times

	// These describe the request in the log. In a pipeline, the last command that waited stands for all.
	op    *Operation
	space string
	keys  int
	// described is cleared by each wait.
	described bool
}

// Waits says what the request waits for from now on. The pipeline ends the wait when the backend returns.
func (r *Request) Waits(cause traffic.Cause) {
	t := &r.timing
	if cause == t.state || r.p.cfg.Metrics == nil {
		return
	}
	now := r.elapsed()
	t.times[r.blame(now)] += now - t.since
	t.waited, t.state, t.since, t.described = true, cause, now, false
}

// WaitedForClient takes d out of the request's time. A client that sends slowly says nothing about the node,
// and must not set off its latency alert.
func (r *Request) WaitedForClient(d time.Duration) { r.tally.began += d }

func (r *Request) elapsed() time.Duration { return time.Since(r.p.cfg.Metrics.epoch) - r.tally.began }

// blame returns the cause of the current state, which has lasted until now.
func (r *Request) blame(now time.Duration) traffic.Cause {
	t, leaderFor := &r.timing, r.p.cfg.LeaderFor
	if waited := now - t.since; t.state == traffic.Stores && waited >= reportedFrom && leaderFor != nil && leaderFor() < waited {
		return traffic.Election
	}
	return t.state
}

func (r *Request) timesUntil(now time.Duration) traffic.Times {
	times := r.timing.times
	times[r.blame(now)] += now - r.timing.since
	return times
}

// Times returns where the request's time has gone so far. ok is false if that is too little to report.
func (r *Request) Times() (_ traffic.Times, ok bool) {
	if r.p.cfg.Metrics != nil {
		if now := r.elapsed(); now >= reportedFrom {
			times := r.timesUntil(now)
			r.p.cfg.Metrics.Slow.BlamePause(&times)
			return times, true
		}
	}
	return traffic.Times{}, false
}

// tookMs is the value of a reply's field took_ms. It is 0 for a request that has never waited.
func (r *Request) tookMs() uint32 {
	if r.timing.waited {
		if now := r.elapsed(); now >= reportedFrom {
			return uint32(now.Milliseconds())
		}
	}
	return 0
}

// describe notes what the log needs, before the items are gone.
func (r *Request) describe() {
	t := &r.timing
	t.keys += len(r.Items)
	if t.described {
		return
	}
	if t.described, t.op, t.space = true, r.op, ""; len(r.Items) > 0 {
		t.space = r.Items[0].Space.Name
	}
}

// slowByDesign reports whether the request would only crowd the log. A stream may wait long for its first
// message, and the batches of an import give way to other calls.
func (t *timing) slowByDesign() bool {
	return t.op.routine || t.op == Watch || t.op == Advance && t.keys >= admission.AdvanceKeys
}

// flush passes the recorded outcomes to the metrics and, if they were slow, to the slow log.
func (r *Request) flush() {
	m, outcomes := r.p.cfg.Metrics, r.tally.outcomes
	took := r.tally.flush(m, r.caller.Protocol)
	if op := r.timing.op; took > 0 && m.Slow.Wants(took) && !r.timing.slowByDesign() {
		result := seqpb.Code_CODE_OK
		for i := 0; i < len(outcomes) && result == seqpb.Code_CODE_OK; i++ {
			result = outcomes[i].code
		}
		m.Slow.Add(&traffic.SlowEntry{
			End: m.epoch.Add(r.tally.began + took), Protocol: r.caller.Protocol.String(), Operation: op.name, User: r.loggedUser(),
			Space: r.timing.space, Keys: r.timing.keys, Result: codeLabel(result), Times: r.timesUntil(took),
		})
	}
}

// forwardedUser stands for the user of a request that came from another node. Only that node knows the user.
const forwardedUser = "(forwarded)"

// loggedUser is the user in the slow log. In a cluster without users, every caller is anonymous.
func (r *Request) loggedUser() string {
	if r.p.cfg.Guard.HasUsers() && r.caller.Login.ProvenNode() {
		return forwardedUser
	}
	return userOf(r.caller.Login)
}
