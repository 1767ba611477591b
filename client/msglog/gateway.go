package msglog

import (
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

// Gateway pushes the messages of many conversations to their online devices. It watches their counters
// with one watch, and reads the conversations that have changed together. While none changes, it makes no
// query. Devices that catch up have their own queries, and do not delay the others.
//
// It waits for slow writers and voids abandoned numbers, and neither delays the
// conversations that have no absent number. It writes nothing for the gaps of a lost machine. It uses up to three
// connections of the pool, and one more while seqsvr does not answer.
//
// Use one Gateway per Log and process, or per tenant if the driver takes the tenant from the context. It is safe
// for concurrent use.
type Gateway struct {
	log     *Log
	numbers *client.Client
	onError func(error)
	started time.Time
	ctx     context.Context
	stop    context.CancelCauseFunc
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
	// wasQuiet is set if no report came in the second before the latest.
	wasQuiet bool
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
		log: l, numbers: c, onError: onError, started: time.Now(), changed: make(chan struct{}, 1),
		convs: map[string]*conv{}, unreported: map[string]time.Time{}, unwatched: map[string]bool{},
		live: readQueue{rowsMax: readRowsMax}, backlog: readQueue{rowsMax: readRowsMax},
	}
	g.ctx, g.stop = context.WithCancelCause(context.WithoutCancel(ctx))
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
	g.stop(why)
	for _, r := range g.convs {
		for s := range r.subs {
			s.fail(why)
		}
	}
}

// Add subscribes a device to one conversation, like Device.Add. A conversation can have any number of subscriptions.
// Call Remove on each, also after an error.
func (g *Gateway) Add(conversation string, cursor int64) (*Subscription, error) {
	d := g.newDevice(true)
	s, err := g.add(d, conversation, cursor)
	if err != nil {
		d.Close()
	}
	return s, err
}

func (g *Gateway) add(d *Device, conversation string, cursor int64) (*Subscription, error) {
	if err := g.log.checkText("conversation", conversation); err != nil {
		return nil, fmt.Errorf("msglog: %w", err)
	}
	if cursor < 0 {
		return nil, fmt.Errorf("msglog: %w", invalid("the cursor of %q is %d: want 0 or the cursor of a page", conversation, cursor))
	}
	g.membership.Lock()
	defer g.membership.Unlock()
	g.mu.Lock()
	if d.ctx.Err() != nil {
		g.mu.Unlock()
		return nil, fmt.Errorf("msglog: the gateway or the device is closed: %w", ErrRemoved)
	}
	if d.subs[conversation] != nil {
		defer g.mu.Unlock()
		return d.subs[conversation], nil
	}
	r, watched := g.convs[conversation]
	if !watched {
		r = &conv{name: conversation, subs: map[*Subscription]struct{}{}}
		g.convs[conversation], g.unreported[conversation] = r, time.Now()
	}
	s := &Subscription{gateway: g, conv: r, device: d, cursor: cursor, taken: cursor, window: followRows}
	r.subs[s], d.subs[conversation] = struct{}{}, s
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

// forget takes a subscription out of its conversation, and drops the conversation if no subscription is left.
func (g *Gateway) forget(s *Subscription) (wasLast bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, present := s.conv.subs[s]; !present {
		return false
	}
	s.fail(ErrRemoved)
	delete(s.conv.subs, s)
	delete(s.device.subs, s.conv.name)
	s.err = ErrRemoved                                          // An earlier error would pass for that of a later Add.
	if len(s.conv.subs) > 0 || g.convs[s.conv.name] != s.conv { // See refuse.
		return false
	}
	delete(g.convs, s.conv.name)
	delete(g.unreported, s.conv.name)
	return true
}

// listen handles the updates of the watch, until the Gateway or the SDK client is closed.
func (g *Gateway) listen() {
	for {
		news, err := g.watch.Next(g.ctx)
		if errors.Is(err, client.ErrClosed) || g.ctx.Err() != nil {
			g.end(fmt.Errorf("%w: %w", ErrRemoved, err))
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
		r.wasQuiet = now.Sub(r.reported) > pauseMax
		leaps := r.wasQuiet && reading.Current-r.issued > followRows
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
