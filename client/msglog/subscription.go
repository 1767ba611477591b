package msglog

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	// unreadMax and unreadBytesMax are what a device may leave untaken before the Gateway stops reading for
	// it. The read that reaches them can add up to a window of further messages.
	unreadMax      = 100
	unreadBytesMax = 1 << 20
	// Once all devices together have left allUnreadBytesMax, it reads one conversation at a time for those that ask.
	allUnreadBytesMax = 64 << 20
	// messageOverhead is about the memory of a Message without its ID and body.
	messageOverhead = 100
)

// Subscription is one device's place in one conversation.
type Subscription struct {
	gateway *Gateway
	conv    *conv
	// device is the Device that the subscription belongs to.
	device *Device
	// due is set while it is in Device.due.
	due bool

	// cursor is how far the Gateway has read. unread holds what Next has not returned yet, and taken is the
	// cursor before that.
	cursor int64
	taken  int64
	unread Page
	err    error
	// window limits the rows of one read. It grows from followRows while the device keeps up with a busy conversation.
	window int
	// checked is set once a read has shown that the cursor is valid.
	checked bool
	// unreadBytes is the size of unread.
	unreadBytes int
	// live is set once it has caught up. failedAlone is set if its last read failed although it had only one row.
	live, failedAlone bool
	// queued is set while it is in a readQueue.
	queued bool

	// batch is the one that the subscription waits in, or nil. since is when it last joined the fresh one.
	batch *batch
	since time.Time
	// reading is set during its query, and reportedDuringRead if a number was reported meanwhile.
	reading, reportedDuringRead bool
	// vacancies are the absent numbers at which the last read stopped. In a voiding batch, there is at least one.
	vacancies []vacancy
	// firstOverdue is that of the vacancy after the cursor, or zero.
	firstOverdue time.Time
	// voidAfter is the time before which it does not try again to void a number.
	voidAfter time.Time
	wait      wait
	// gap tells whether the numbers up to the report are a gap, and readBegan is the start of the last read; see gateway_gaps.go.
	gap       gapAnswer
	readBegan time.Time
}

// Remove ends the subscription, and discards the messages that Next has not returned. It may be called
// more than once.
func (s *Subscription) Remove() {
	g := s.gateway
	g.membership.Lock()
	defer g.membership.Unlock()
	if wasLast := g.forget(s); wasLast {
		g.watch.Remove(g.key(s.conv.name))
		delete(g.unwatched, s.conv.name)
	}
}

// Next waits for the next messages. It returns each message once, in ascending order. A page has messages,
// or else reports a purge. Give its Cursor to the device, for the Add after it reconnects. Other
// subscriptions may share the messages' bodies, so do not modify them.
//
// Call Next from the device's own goroutine. If the device is slow, the Gateway keeps at most 150 messages
// for it, or 1,100 if it has kept up with a busy conversation before. It reads the rest when the device has taken them.
//
// After an error of ctx, Next may be called again. Other errors are final: ErrRemoved, ErrCursorAhead,
// ErrHiddenRow, client.ErrClosed, or seqsvr's refusal of the key, such as client.ErrUnauthorized.
func (s *Subscription) Next(ctx context.Context) (Page, error) {
	_, page, err := s.device.Next(ctx)
	return page, err
}

// Cursor returns the cursor after the messages that Next has returned. Unlike that of the last page, it
// also passes the numbers that were voided since. It stays valid after Remove.
func (s *Subscription) Cursor() int64 {
	s.gateway.mu.Lock()
	defer s.gateway.mu.Unlock()
	return s.taken
}

// resume schedules a subscription for which the Gateway may have stopped reading.
func (s *Subscription) resume() {
	if scheduled := s.reading || s.queued || s.batch != nil; !scheduled && s.behind() {
		s.live = s.live && s.conv.issued-s.cursor <= int64(s.window)
		s.gateway.readSoon(s)
	}
}

func (s *Subscription) dropUnread() {
	s.gateway.unreadBytes -= s.unreadBytes
	s.unread, s.unreadBytes = Page{}, 0
}

// behind reports whether the Gateway has to read for the subscription. A cursor above the reported number
// is read once, because it is either newer than the report or invalid.
func (s *Subscription) behind() bool {
	r := s.conv
	if full := len(s.unread.Messages) >= unreadMax || s.unreadBytes >= unreadBytesMax; full || s.err != nil || r.reported.IsZero() {
		return false
	}
	if s.gap.rests && s.beforeGap() {
		return false
	}
	return s.cursor < r.issued || (s.cursor > r.issued && !s.checked)
}

// blocked reports whether the last read stopped at an absent number that has a later row.
func (s *Subscription) blocked() bool { return len(s.vacancies) > 0 && !s.vacancies[0].atEnd }

// receive takes the result of a read, and notes in it since when the first vacancy is known.
func (s *Subscription) receive(p scan) {
	if p.Err != nil {
		s.fail(p.Err)
	}
	if s.err != nil {
		return
	}
	if p.Cursor != s.cursor {
		s.firstOverdue = time.Time{}
	}
	if len(p.vacancies) > 0 {
		s.firstOverdue = cmp.Or(s.firstOverdue, p.vacancies[0].overdue)
		p.vacancies[0].firstOverdue = s.firstOverdue
	}
	for _, m := range p.Messages {
		size := messageOverhead + len(m.ID) + payloadSize(m.Body, m.Columns)
		s.unreadBytes += size
		s.gateway.unreadBytes += size
	}
	s.cursor, s.checked = p.Cursor, true
	if s.gap.failed { // The question is repeated after each read.
		s.gap = gapAnswer{}
	}
	s.unread = Page{Messages: append(s.unread.Messages, p.Messages...), Cursor: p.Cursor, Purged: s.unread.Purged || p.Purged}
	if s.unread.hasNews() {
		s.wake()
	} else {
		s.taken = p.Cursor
	}
}

func (s *Subscription) fail(why error) {
	if s.err == nil {
		s.err, s.batch = why, nil
		s.noteWait(why)
		s.dropUnread()
		s.wake()
		if s.device.single {
			s.device.stop(fmt.Errorf("following %q: %w", s.conv.name, why))
		}
	}
}

// noteWait starts or ends the subscription's wait, according to its last read. err is why it cannot read on, or nil.
func (s *Subscription) noteWait(err error) {
	g, before := s.gateway, len(s.gateway.ended)
	if len(s.vacancies) > 0 && s.behind() {
		g.ended = append(g.ended, s.wait.at(g.log, s.vacancies[0].position)...)
	} else {
		g.ended = append(g.ended, s.wait.end(err)...)
	}
	if len(g.ended) > before {
		notify.Ring(g.changed)
	}
}
