package admission

import "time"

// These are the constants of an SDK's window. sdks/DESIGN.md gives their reasons.
const (
	clientLeast    = 8
	clientInitial  = 1024
	clientTarget   = 150 * time.Millisecond
	largeCall      = 128
	setSilentAfter = 500 * time.Millisecond
)

// clientLimit decides how many keys an SDK may have in flight to a Set. It is told the time, and
// sdks/conformance/flow.json checks it against the other SDKs.
//
// Delay alone never lowers the limit. Without evidence of congestion, the limit grows whenever a call
// would have to wait. With evidence, it is the number of keys that the Set answers in the target delay.
type clientLimit struct {
	limit int
	// reported is when a node last reported congestion or refused a request.
	reported time.Time
	// unrevoked is set until a key is served without such a report. Calls that run out of time then keep the report alive,
	// because a client that is swamped may get no reply in time.
	unrevoked bool
	// missed is when a call last ran out of time, and saturated is when a key was last served although the
	// client was at its own limit. Together they show that calls arrive faster than the client can send them.
	missed, saturated time.Time
	// halved is when a refusal last lowered the limit.
	halved time.Time
	// base is the part of a request's delay that is not queueing. It is 0 before the first round has ended.
	base time.Duration
	// lastAnswer is when a key was last served.
	lastAnswer time.Time
	round      clientRound
}

// clientRound is a period over which the rate of answers is measured.
type clientRound struct {
	// busy is the time during which the answered requests were in flight. It leaves out the time in which
	// the client was idle, and the time before the application let it write a request.
	busy time.Duration
	// keys counts the answered keys, and peak is the most that were in flight.
	keys, peak int
	// shortest is the shortest delay of a request.
	shortest time.Duration
}

// Answer describes a reply.
type Answer struct {
	// Sent is when the request was written.
	Sent time.Time
	// Keys counts the keys that the reply has served. It may be 0.
	Keys int
	// Congested is set if the node has reported congestion, and Full if the request could hold no more keys.
	Congested, Full bool
}

func (l *clientLimit) congested(now time.Time) bool {
	recent := func(at time.Time) bool { return now.Sub(at) < congestedFor }
	return recent(l.reported) || (recent(l.missed) && (l.unrevoked || recent(l.saturated)))
}

// silent reports whether a congested Set has stopped replying, as it does when it goes down in a surge.
func (l *clientLimit) silent(now time.Time) bool {
	return l.congested(now) && min(now.Sub(l.reported), now.Sub(l.lastAnswer)) >= setSilentAfter
}

// review follows a time in which calls have found no room. The process has run all its other work since,
// including the reading of replies, and lag is how long that took.
//
// A short lag shows that the process can afford more calls. A long lag shows that it is short of CPU. More
// calls would then only delay the replies that may report a surge.
func (l *clientLimit) review(now time.Time, lag time.Duration, inFlight int) (grew bool) {
	if lag > lagMax {
		l.saturated = l.lastAnswer
		return false
	}
	if l.congested(now) {
		return false
	}
	l.limit = max(l.limit, 2*inFlight, clientInitial)
	return true
}

// refused records that a node was too busy for a request. Requests that were sent before the last halving
// say nothing about the new limit.
func (l *clientLimit) refused(now, sent time.Time, inFlight int) {
	l.reported, l.unrevoked = now, true
	if sent.After(l.halved) {
		l.limit, l.halved = max(min(l.limit, inFlight)/2, clientLeast), now
	}
}

func (l *clientLimit) answered(now time.Time, a Answer, inFlight int) {
	if a.Congested {
		l.reported, l.unrevoked = now, true
	}
	if a.Keys == 0 {
		return
	}
	l.unrevoked = a.Congested
	if a.Full {
		l.saturated = now
	}
	r, delay := &l.round, now.Sub(a.Sent)
	if r.keys == 0 || delay < r.shortest {
		r.shortest = delay
	}
	r.busy += min(delay, now.Sub(l.lastAnswer))
	r.keys += a.Keys
	r.peak = max(r.peak, inFlight)
	l.lastAnswer = now
	if r.busy >= max(delay, roundMin) {
		l.endRound(now)
	}
}

func (l *clientLimit) endRound(now time.Time) {
	r := l.round
	l.round = clientRound{}
	if l.base == 0 || r.shortest < l.base {
		l.base = r.shortest
	}
	if now.Sub(l.reported) >= congestedFor { // No node has a queue, so the link or the disk has become slower.
		l.base += (r.shortest - l.base) / 4
	}
	if !l.congested(now) {
		// Room that is not used is given up, so that an old burst does not leave the next surge unbounded.
		l.limit = max(2*r.peak, clientInitial)
		return
	}
	fits := max(int(int64(r.keys)*int64(clientTarget+l.base)/int64(r.busy))+1, clientLeast)
	if r.peak > fits {
		l.limit = fits
	} else { // The client is not the cause of the queue, so it keeps some room for a burst.
		l.limit = max(fits, min(l.limit, clientInitial))
	}
}
