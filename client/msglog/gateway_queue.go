package msglog

import (
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// A subscription whose read is due waits in one of two queues, and keeps its place whatever is reported
// meanwhile. Each queue has one read under way. The devices that catch up therefore delay no live message,
// and live messages do not stop them either.

// readQueue holds subscriptions in the order of their reads. Gateway.mu guards it.
type readQueue struct {
	subs    []*Subscription
	reading bool
	// rowsMax limits the next read, and its bytes in proportion. A read that fails halves it, so that its
	// subscriptions are split, and each success raises it again.
	rowsMax int
	// bodyBytes is the mean size of the last read's messages. It keeps a read from finding many more than fit.
	bodyBytes int
	// After a read of one row has failed, the queue rests until pauseEnds. failures counts those in a row.
	pauseEnds time.Time
	failures  int
}

// read is the subscriptions that share a query.
type read struct {
	// subs, followers and limits have one element for each subscription. A limit is the rows that it expects.
	subs      []*Subscription
	followers []Follower
	limits    []int
	// rowsAt has the rows to read after each cursor, and rows is their sum.
	rowsAt map[position]int
	rows   int
	// rowsMax and bytesMax limit the read.
	rowsMax, bytesMax int
}

// newRead returns an empty read that is limited to so many rows, and to their share of readBytesMax. If the last messages
// were large, fewer rows fit into those bytes. One conversation's followRows are always allowed, to pass a long gap.
func (q *readQueue) newRead(rowsMax int) *read {
	bytesMax := rowsMax * (readBytesMax / readRowsMax)
	rowsThatFit := bytesMax / max(1, q.bodyBytes)
	return &read{rowsAt: map[position]int{}, rowsMax: min(rowsMax, max(followRows, rowsThatFit)), bytesMax: bytesMax}
}

// add puts a subscription into the read, unless it has to wait for the next one.
func (r *read) add(s *Subscription) bool {
	f, at := Follower{s.conv.name, s.cursor, s.conv.issued, s.conv.reported}, position{s.conv.name, s.cursor}
	rows := f.expectedRows(min(s.window, r.rowsMax))
	if s.beforeGap() { // It expects none.
		rows = 1
	}
	// Subscriptions at one cursor share their rows.
	if more := rows - r.rowsAt[at]; more > 0 {
		if len(r.rowsAt) == batchConversationsMax || r.rows+more > r.rowsMax || s.failedAlone && len(r.subs) > 0 {
			return false
		}
		r.rowsAt[at], r.rows = rows, r.rows+more
	}
	r.subs, r.followers, r.limits = append(r.subs, s), append(r.followers, f), append(r.limits, rows)
	return true
}

func (g *Gateway) enqueue(s *Subscription) {
	q := &g.backlog
	if s.live && !s.beforeGap() {
		q = &g.live
	}
	// Devices that come and go must not pile up while the database is down.
	if len(q.subs) == cap(q.subs) {
		q.subs = slices.DeleteFunc(q.subs, func(s *Subscription) bool { return s.err != nil })
		q.subs = slices.Grow(q.subs, len(q.subs))
	}
	s.batch, s.queued = nil, true
	q.subs = append(q.subs, s)
}

// putBack returns subscriptions to the places that they had before a read.
func (q *readQueue) putBack(subs []*Subscription) {
	for _, s := range subs {
		s.queued = true
	}
	q.subs = slices.Insert(q.subs, 0, subs...)
}

// take removes subscriptions from the front of the queue until the next read is full.
func (q *readQueue) take() *read {
	r, now := q.newRead(q.rowsMax), time.Now()
	for ; len(q.subs) > 0; q.subs[0], q.subs = nil, q.subs[1:] {
		s := q.subs[0]
		switch d := s.device; {
		case !s.behind(): // It has ended, or its device has yet to take its messages.
			s.noteWait(nil)
		case !d.mayRead(): // The device's Next resumes it.
			d.deferred, s.vacancies = true, nil
			s.noteWait(nil)
			notify.Ring(d.ready)
		default:
			if s.failedAlone && len(r.subs) == 0 { // It may fail again, so it gets a read of one row to itself.
				r = q.newRead(1)
			}
			if !r.add(s) {
				return r
			}
			s.reading, s.reportedDuringRead, s.readBegan = true, false, now
			d.asking = d.asking && !s.gateway.isFull()
		}
		s.queued = false
	}
	return r
}

// succeeded lets the next read be a quarter larger.
func (q *readQueue) succeeded(bodyBytes int) {
	q.rowsMax = min(q.rowsMax+q.rowsMax/4+1, readRowsMax)
	q.bodyBytes, q.failures = bodyBytes, 0
}

// failed halves the next read, and reports whether it could. Otherwise the queue rests.
func (q *readQueue) failed(r *read, now time.Time) (split bool) {
	if r.rows > 1 {
		q.rowsMax = r.rows / 2
		return true
	}
	q.pauseEnds = now.Add(retryBackoff.Delay(q.failures))
	q.failures++
	return false
}
