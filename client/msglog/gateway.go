package msglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// ErrRemoved means that a Subscription was removed, or that its Device or its Gateway was closed.
var ErrRemoved = errors.New("the subscription has ended")

const (
	// unreadMax and unreadBytesMax are what a device may leave untaken before the Gateway stops reading for
	// it. The read that reaches them can add up to a window of further messages.
	unreadMax      = 100
	unreadBytesMax = 1 << 20
	// Once all devices together have left allUnreadBytesMax, it reads only for those that ask for more.
	allUnreadBytesMax = 64 << 20
	// messageOverhead is about the memory of a Message without its ID and body.
	messageOverhead = 100
)

// Gateway pushes the messages of many conversations to their online devices. It watches their counters
// with one watch, and reads the conversations that have changed together. While none changes, it makes no
// query. Devices that catch up have their own queries, and do not delay the others.
//
// It waits for slow writers and voids abandoned numbers, and neither delays the
// conversations that have no absent number. It uses up to three connections of the pool, and one
// more while seqsvr does not answer.
//
// Use one Gateway per Log and process, or per tenant if the driver takes the tenant from the context. It is safe
// for concurrent use.
type Gateway struct {
	log     *Log
	onError func(error)
	started time.Time
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
	// changed wakes dispatch.
	changed chan struct{}

	// membership keeps the watch's keys equal to those of convs. It is taken before mu, which the watch's
	// updates need.
	membership sync.Mutex
	watch      *client.KeyWatch
	// unwatched has the conversations that the watch could not take yet, because the client has no cluster or the wrong one.
	unwatched map[string]bool

	mu    sync.Mutex // guards the fields below, and those of every conv, batch and Subscription
	convs map[string]*conv
	// unreported has the time at which each conv was added, until its first report.
	unreported map[string]time.Time
	// batches are waiting for their query. fresh is the one that new reports join, or nil.
	batches       []*batch
	fresh         *batch
	freshSince    time.Time
	live, backlog readQueue
	// unreadBytes is the sum of that of the subscriptions.
	unreadBytes int
	// voiding is set during a voiding turn.
	voiding     bool
	newestsTurn bool
	complained  time.Time
	// ended has the waits that dispatch has yet to report. The hook must not run under mu.
	ended []Event
}

// conv is a conversation that has subscriptions.
type conv struct {
	name string
	subs map[*Subscription]struct{}
	// issued is the highest number that seqsvr has reported. reported is zero before the first report.
	issued   int64
	reported time.Time
}

// Subscription is one device's place in one conversation.
type Subscription struct {
	gateway *Gateway
	conv    *conv
	// ready wakes Next.
	ready chan struct{}
	// device is nil unless the subscription belongs to one. due is set while it is in Device.due.
	device *Device
	due    bool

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
	// unreadBytes is the size of unread. asking is set from a Next that found nothing until the next message.
	unreadBytes int
	asking      bool
	// live is set once it has caught up. suspect is set if its last read failed although it had only one row.
	live, suspect bool
	// queued is set while it is in a readQueue.
	queued bool

	// batch is the one that the subscription waits in, or nil. since is when it last joined the fresh one.
	batch *batch
	since time.Time
	// reading is set during its query, and again if a number was reported meanwhile.
	reading, again bool
	// vacancies are the absent numbers at which the last read stopped. In a voiding batch, there is at least one.
	vacancies []vacancy
	// firstOverdue is that of the vacancy after the cursor, or zero.
	firstOverdue time.Time
	// voidAfter is the time before which it does not try again to void a number.
	voidAfter time.Time
	wait      wait
}

// NewGateway starts a Gateway, which watches the counters of Config.Space through c. It runs until Close.
// Its queries carry the values of ctx.
//
// The Gateway outlasts failures of the database and of seqsvr, and then catches up. It reports them to
// onError, at most once a second. That function may be nil, and must not block or call Close.
func (l *Log) NewGateway(ctx context.Context, c *client.Client, onError func(error)) (*Gateway, error) {
	if l.cfg.Space == "" {
		return nil, errNoSpace
	}
	if err := l.checkTable(ctx); err != nil {
		return nil, fmt.Errorf("msglog: %w", err)
	}
	g := &Gateway{
		log: l, onError: onError, started: time.Now(), changed: make(chan struct{}, 1),
		convs: map[string]*conv{}, unreported: map[string]time.Time{}, unwatched: map[string]bool{},
		live: readQueue{rowsMax: readRowsMax}, backlog: readQueue{rowsMax: readRowsMax},
	}
	g.ctx, g.stop = context.WithCancel(context.WithoutCancel(ctx))
	g.watch = c.NewWatch()
	g.running.Go(g.listen)
	g.running.Go(g.dispatch)
	g.running.Go(g.standIn)
	return g, nil
}

// Close ends all subscriptions, and waits for the Gateway's queries.
func (g *Gateway) Close() {
	g.end(ErrRemoved)
	g.watch.Close()
	g.running.Wait()
}

// end stops the Gateway. Its subscriptions fail with the given error.
func (g *Gateway) end(why error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stop()
	for _, r := range g.convs {
		for s := range r.subs {
			s.fail(why)
		}
	}
}

// Add subscribes a device to the messages after its cursor, which is 0 or the Cursor of a Page. It does
// not block. A conversation can have any number of subscriptions. Call Remove on each, also after an error.
func (g *Gateway) Add(conversation string, cursor int64) (*Subscription, error) {
	return g.add(conversation, cursor, nil)
}

// add makes a subscription for a Device, or a single one if d is nil.
func (g *Gateway) add(conversation string, cursor int64, d *Device) (*Subscription, error) {
	if err := g.log.checkText("conversation", conversation); err != nil {
		return nil, fmt.Errorf("msglog: %w", err)
	}
	if cursor < 0 {
		return nil, fmt.Errorf("msglog: %w", invalid("the cursor of %q is %d: want 0 or the cursor of a page", conversation, cursor))
	}
	g.membership.Lock()
	defer g.membership.Unlock()
	g.mu.Lock()
	if g.ctx.Err() != nil || d != nil && d.ctx.Err() != nil {
		g.mu.Unlock()
		return nil, fmt.Errorf("msglog: the gateway or the device is closed: %w", ErrRemoved)
	}
	if d != nil && d.subs[conversation] != nil {
		defer g.mu.Unlock()
		return d.subs[conversation], nil
	}
	r, watched := g.convs[conversation]
	if !watched {
		r = &conv{name: conversation, subs: map[*Subscription]struct{}{}}
		g.convs[conversation], g.unreported[conversation] = r, time.Now()
	}
	s := &Subscription{gateway: g, conv: r, device: d, ready: make(chan struct{}, 1), cursor: cursor, taken: cursor, window: followRows}
	r.subs[s] = struct{}{}
	if d != nil {
		d.subs[conversation] = s
		s.wake()
	}
	g.readSoon(s)
	g.mu.Unlock()
	if watched {
		return s, nil
	}
	if err := g.startWatching(conversation); err != nil {
		g.forget(s)
		return nil, fmt.Errorf("msglog: watching %q: %w", conversation, err)
	}
	return s, nil
}

func (g *Gateway) key(conversation string) client.Key {
	return client.In(g.log.cfg.Space, conversation)
}

// startWatching adds a conversation to the watch or to unwatched, or returns a refusal. The caller holds g.membership.
func (g *Gateway) startWatching(conversation string) error {
	err := g.watch.Add(g.key(conversation))
	if errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ErrClosed) {
		g.unwatched[conversation] = true
		return nil
	}
	delete(g.unwatched, conversation)
	return err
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

// forget takes a subscription out of its conversation, and drops the conversation if no subscription is left.
func (g *Gateway) forget(s *Subscription) (wasLast bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, present := s.conv.subs[s]; !present {
		return false
	}
	s.fail(ErrRemoved)
	delete(s.conv.subs, s)
	if s.device != nil {
		s.err = ErrRemoved // An earlier error would pass for that of a later Add.
		delete(s.device.subs, s.conv.name)
	}
	if len(s.conv.subs) > 0 || g.convs[s.conv.name] != s.conv { // See refuse.
		return false
	}
	delete(g.convs, s.conv.name)
	delete(g.unreported, s.conv.name)
	return true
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
	for {
		page, err := s.take()
		if err != nil {
			notify.Ring(s.ready) // for any other caller
			return Page{}, fmt.Errorf("msglog: following %q: %w", s.conv.name, err)
		}
		if page.hasNews() {
			return page, nil
		}
		select {
		case <-s.ready:
		case <-ctx.Done():
			return Page{}, ctx.Err()
		}
	}
}

// Cursor returns the cursor after the messages that Next has returned. Unlike that of the last page, it
// also passes the numbers that were voided since. It stays valid after Remove.
func (s *Subscription) Cursor() int64 {
	s.gateway.mu.Lock()
	defer s.gateway.mu.Unlock()
	return s.taken
}

func (s *Subscription) take() (Page, error) {
	s.gateway.mu.Lock()
	defer s.gateway.mu.Unlock()
	return s.takeLocked(), s.err
}

func (s *Subscription) takeLocked() Page {
	page := s.unread
	s.dropUnread()
	s.taken, s.asking = max(s.taken, page.Cursor), len(page.Messages) == 0
	if scheduled := s.reading || s.queued || s.batch != nil; !scheduled && s.behind() {
		// The Gateway had stopped reading for it.
		s.live = s.live && s.conv.issued-s.cursor <= int64(s.window)
		s.gateway.readSoon(s)
	}
	return page
}

func (s *Subscription) dropUnread() {
	s.gateway.unreadBytes -= s.unreadBytes
	s.unread, s.unreadBytes = Page{}, 0
}

// full reports whether the device has to call Next before the Gateway reads on.
func (s *Subscription) full() bool {
	if len(s.unread.Messages) >= unreadMax || s.unreadBytes >= unreadBytesMax {
		return true
	}
	return s.gateway.unreadBytes >= allUnreadBytesMax && !s.asking
}

// behind reports whether the Gateway has to read for the subscription. A cursor above the reported number
// is read once, because it is either newer than the report or invalid.
func (s *Subscription) behind() bool {
	r := s.conv
	if s.err != nil || r.reported.IsZero() || s.full() {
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
		s.asking = false
	}
	s.cursor, s.checked = p.Cursor, true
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

// listen handles the updates of the watch, until the Gateway or the SDK client is closed.
func (g *Gateway) listen() {
	for {
		news, err := g.watch.Next(g.ctx)
		if errors.Is(err, client.ErrClosed) || g.ctx.Err() != nil {
			g.end(err)
			return
		} else if err != nil {
			g.complain(fmt.Errorf("msglog: watching the conversations: %w", err))
			notify.Pause(g.ctx, pauseMax)
		}
		g.report(news.Readings)
		for _, f := range news.Refused {
			g.membership.Lock()
			g.refuse(f.Key.Text(), f.Err)
			g.membership.Unlock()
		}
		if len(news.Unwatched) > 0 {
			g.complain(fmt.Errorf("msglog: %d conversations are not being watched: %w", len(news.Unwatched), news.Unwatched[0].Err))
		}
	}
}

// refuse fails the subscriptions of a key that seqsvr refuses. It drops their conv at once, so that the
// next Add watches the key anew. The caller holds g.membership.
func (g *Gateway) refuse(conversation string, why error) {
	g.watch.Remove(g.key(conversation))
	g.mu.Lock()
	defer g.mu.Unlock()
	if r := g.convs[conversation]; r != nil {
		delete(g.convs, r.name)
		delete(g.unreported, r.name)
		for s := range r.subs {
			s.fail(why)
		}
	}
}

func (g *Gateway) report(readings []client.Reading) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	for _, reading := range readings {
		r := g.convs[reading.Key.Text()]
		if r == nil || (reading.Current <= r.issued && !r.reported.IsZero()) {
			continue
		}
		// A quiet conversation that leaps ahead has a backlog: an import, or the gap of a lost machine.
		leaps := reading.Current-r.issued > followRows && now.Sub(r.reported) > pauseMax
		r.issued, r.reported = reading.Current, now
		delete(g.unreported, r.name)
		for s := range r.subs {
			s.live = s.live && !leaps
			g.readSoon(s)
		}
	}
}

// complain passes an error to onError, unless that was called within the last second.
func (g *Gateway) complain(err error) {
	g.mu.Lock()
	due := g.onError != nil && g.ctx.Err() == nil && time.Since(g.complained) >= time.Second
	if due {
		g.complained = time.Now()
	}
	g.mu.Unlock()
	if due {
		g.onError(err)
	}
}
