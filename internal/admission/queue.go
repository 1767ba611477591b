package admission

import (
	"container/heap"
	"container/list"
	"math/bits"
	"slices"
	"time"
)

// Flow says whose work is waiting. The users of a class get equal shares, however many flows each has.
type Flow struct {
	Class Class
	User  string
	// Group separates the work of one user, such as by space.
	Group string
}

// Work is a request for room.
type Work struct {
	Flow
	Keys int
	// Timeout is how long the work may take from now, including its wait.
	Timeout time.Duration
	// Guessed means that the caller has stated no deadline, and may give up before the Timeout.
	Guessed bool
}

// lineKey identifies work that waits in order of arrival. In a surge, a line grows as long as its callers
// will wait, so less patient work of the same flow would never reach its head.
type lineKey struct {
	Flow
	// patience is 0 for timeouts of up to a second, and rises with each doubling. It is -1 for guessed ones.
	patience int
}

func (w Work) lineKey() lineKey {
	if w.Guessed {
		return lineKey{w.Flow, -1}
	}
	seconds := max(w.Timeout-1, 0) / time.Second
	return lineKey{w.Flow, bits.Len64(uint64(seconds))}
}

func (f Flow) source() Source { return Source{f.Class, f.User} }

// queue holds waiting work, and orders it by self-clocked fair queueing: each line's first waiter has a
// finish tag, and the lowest tag goes next. Light flows thus hardly wait.
type queue struct {
	lines map[lineKey]*line
	order lineHeap
	// sharing counts the lines of each source.
	sharing map[Source]int64
	// virtual is the tag of the work that was admitted last.
	virtual int64

	// busy is a clock that runs only while work completes, so it measures queueing and leaves stalls
	// out. It starts at 0 when work arrives at an empty queue, and was last advanced at progressed.
	busy       time.Duration
	progressed time.Time
	// stalled is the time left out. It excuses a backlog, and so fades while work completes.
	stalled time.Duration
	// missed describes the most patient waiter that was recently refused.
	missed struct {
		at      time.Time
		timeout time.Duration
	}
}

// line holds the waiters of one lineKey. It is never empty.
type line struct {
	waiters list.List
	// start is the virtual time at which the first waiter's turn began, and tag that at which it ends.
	start, tag int64
	index      int // in queue.order
}

type waiter struct {
	Work
	deadline time.Time
	// arrived is the reading of queue.busy at the arrival.
	arrived time.Duration
	// place is nil once the waiter has left the queue.
	place *list.Element

	// history records the outcome, unless it is nil.
	history *history
	// The gate sets these two fields, and then closes decided.
	room    Room
	err     error
	decided chan struct{}
}

// price returns the virtual time that a waiter takes. The lines of a source divide its share.
func (q *queue) price(w *waiter) int64 {
	return int64(w.Keys) * classes[w.Class].price * q.sharing[w.source()]
}

func (l *line) first() *waiter { return l.waiters.Front().Value.(*waiter) }

func (q *queue) empty() bool { return len(q.order) == 0 }

// holds reports whether any work of a flow is waiting.
func (q *queue) holds(f Flow) bool {
	return slices.ContainsFunc(q.order, func(l *line) bool { return l.first().Flow == f })
}

func (q *queue) add(now time.Time, work Work) *waiter {
	if q.lines == nil {
		q.lines, q.sharing = map[lineKey]*line{}, map[Source]int64{}
	}
	if q.empty() {
		q.busy, q.stalled, q.progressed = 0, 0, now
	}
	w := &waiter{Work: work, deadline: now.Add(work.Timeout), arrived: q.busy}
	l := q.lines[w.lineKey()]
	if l == nil {
		q.sharing[w.source()]++
		l = &line{start: q.virtual, tag: q.virtual + q.price(w)}
		q.lines[w.lineKey()] = l
		heap.Push(&q.order, l)
	}
	w.place = l.waiters.PushBack(w)
	return w
}

// next returns the waiter whose turn it is. The queue must not be empty.
func (q *queue) next() *waiter { return q.order[0].first() }

// remove takes a waiter out. Only admitted work counts against its flow's share.
func (q *queue) remove(w *waiter, admitted bool) {
	l := q.lines[w.lineKey()]
	if admitted {
		l.start, q.virtual = l.tag, max(q.virtual, l.tag)
	}
	l.waiters.Remove(w.place)
	w.place = nil
	if l.waiters.Len() == 0 {
		heap.Remove(&q.order, l.index)
		delete(q.lines, w.lineKey())
		q.sharing[w.source()]--
		if q.sharing[w.source()] == 0 {
			delete(q.sharing, w.source())
		}
		return
	}
	l.tag = l.start + q.price(l.first())
	heap.Fix(&q.order, l.index)
}

// progress records that some work has completed.
func (q *queue) progress(now time.Time) {
	gap := now.Sub(q.progressed)
	working := min(gap, progressGapMax)
	q.busy += working
	q.stalled = max(q.stalled+(gap-working)-working/4, 0)
	q.progressed = now
}

// queued returns how long a waiter has waited behind other work.
func (q *queue) queued(w *waiter) time.Duration { return q.busy - w.arrived }

// tooLate reports whether a waiter's caller would probably be gone before its answer, if admitted work
// takes up to the given time.
func (q *queue) tooLate(now time.Time, w *waiter, service time.Duration) bool {
	if w.Guessed && q.busy > burstMax && q.queued(w) > surgeWaitMax+q.stalled {
		return true
	}
	left := w.deadline.Sub(now)
	if w.Timeout <= 2*q.missed.timeout && now.Sub(q.missed.at) < congestedFor {
		// In a surge, all work starts with just this much time, so it needs a wide margin.
		return left < min(max(3*service, w.Timeout/4), w.Timeout*3/4)
	}
	// Work that has lost its time in a stall, and not in the queue, keeps its chance.
	return left < min(max(service, w.Timeout/10), 2*q.queued(w))
}

// noteMissed records that a waiter was refused, which proves that work like it does not fit.
func (q *queue) noteMissed(now time.Time, w *waiter) {
	if 2*w.Timeout >= q.missed.timeout || now.Sub(q.missed.at) >= congestedFor {
		q.missed.at, q.missed.timeout = now, w.Timeout
	}
}

// lineHeap implements heap.Interface.
type lineHeap []*line

func (h lineHeap) Len() int           { return len(h) }
func (h lineHeap) Less(i, j int) bool { return h[i].tag < h[j].tag }

func (h lineHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *lineHeap) Push(x any) {
	l := x.(*line)
	l.index = len(*h)
	*h = append(*h, l)
}

func (h *lineHeap) Pop() any {
	last := len(*h) - 1
	l := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return l
}
