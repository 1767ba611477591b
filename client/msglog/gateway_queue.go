package msglog

import (
	"slices"
	"time"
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
	subs      []*Subscription
	followers []Follower
	// limits has the rows that each subscription expects.
	limits []int
	// rows is how many it expects, and rowsMax is its queue's limit.
	rows, rowsMax int
}

func (r *read) rowsOf(i int) int { return r.limits[i] }
func (r *read) bytesMax() int    { return r.rowsMax * (readBytesMax / readRowsMax) }

func (g *Gateway) enqueue(s *Subscription) {
	q := &g.backlog
	if s.live {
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

// take removes the subscriptions of the next read.
func (q *readQueue) take() *read {
	r := &read{rowsMax: q.rowsMax}
	rowsThatFit := min(q.rowsMax, max(followRows, r.bytesMax()/max(1, q.bodyBytes)))
	taken := map[position]int{}
	for len(q.subs) > 0 {
		s := q.subs[0]
		if s.behind() {
			f := Follower{s.conv.name, s.cursor, s.conv.issued, s.conv.reported}
			if s.suspect && len(r.subs) == 0 {
				r.rowsMax = 1
			}
			at, rows := position{f.Conversation, f.Cursor}, f.expectedRows(min(s.window, r.rowsMax, rowsThatFit))
			// Subscriptions at one place share the rows of the one that takes the most.
			if more := rows - taken[at]; more > 0 {
				full := len(taken) == batchConversationsMax || r.rows+more > rowsThatFit
				if len(r.subs) > 0 && (full || s.suspect || r.subs[0].suspect) {
					break
				}
				taken[at] = rows
				r.rows += more
			}
			s.reading, s.again = true, false
			r.subs, r.followers, r.limits = append(r.subs, s), append(r.followers, f), append(r.limits, rows)
		} else {
			s.noteWait(nil)
		}
		s.queued = false
		q.subs[0], q.subs = nil, q.subs[1:]
	}
	return r
}

func (q *readQueue) succeeded(bodyBytes int) {
	q.rowsMax = min(q.rowsMax+q.rowsMax/4+1, readRowsMax)
	q.bodyBytes, q.failures = bodyBytes, 0
}

// failed reports whether the read can be split.
func (q *readQueue) failed(r *read, now time.Time) (split bool) {
	if r.rows > 1 {
		q.rowsMax = r.rows / 2
		return true
	}
	q.pauseEnds = now.Add(retryBackoff.Delay(q.failures))
	q.failures++
	return false
}
