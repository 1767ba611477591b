package requestid

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// patience is how long sections that move wait for their windows to arrive. A next owner
	// that stands still would not serve them sooner either, and when its lease has run out
	// another is planned: as after the loss of a machine, with the default TTL.
	patience = 2500 * time.Millisecond
	// restFor is for how long a next owner that did not answer is left alone, so that
	// moving many sections ends in time without it.
	restFor = 3 * time.Second
	// pauseMin is the first of the pauses between tries; they double.
	pauseMin = 2 * time.Millisecond
)

// PeerConn is a connection to another AllocSvr.
type PeerConn interface {
	// TakeWindow returns when ctx ends, at the latest.
	TakeWindow(ctx context.Context, req *seqpb.TakeWindowRequest) (*seqpb.TakeWindowReply, error)
	Close() error
}

// DialPeer connects to the AllocSvr at addr. It must not block for long.
type DialPeer func(addr string) (PeerConn, error)

// Config of a Carrier. All fields are needed.
type Config struct {
	ClusterID string
	Session   terms.SessionID
	Window    *Window
	Dial      DialPeer
	// Sent is told how many windows arrived, and how many did not.
	Sent   func(arrived, failed int)
	Logger *zap.Logger
}

// Target is where a section is planned to go.
type Target struct {
	// Epoch that the section gets at To, which is reached at Addr.
	Epoch terms.Epoch
	To    terms.SessionID
	Addr  string
	// Permit proves there that the section comes from this session.
	Permit string
}

// Item is a closed section whose window is to be carried.
type Item struct {
	Section terms.Section
	Target
	// Held are the keys that it has; see Export.
	Held []terms.Key
	// Then is called when the window has arrived, or is given up; it must not block.
	Then func()
}

// Carrier sends windows to their next owners, for one session. It owns a goroutine for
// each of those that it sends to at the moment.
type Carrier struct {
	cfg  Config
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu    sync.Mutex
	plan  map[terms.Section]Target // the newest
	trips map[*trip]struct{}       // under way
	conns map[peer]PeerConn
	rests map[peer]time.Time // until when a next owner is left alone
}

// peer is one life of a next owner.
type peer struct {
	to   terms.SessionID
	addr string
}

// trip is what goes to one next owner, in the order of the items.
type trip struct {
	peer
	items []Item
	stop  context.CancelFunc
	// unfit windows could not be sent at all.
	unfit int
}

// NewCarrier makes a carrier. Close it.
func NewCarrier(cfg Config) *Carrier {
	c := &Carrier{cfg: cfg, trips: map[*trip]struct{}{}, conns: map[peer]PeerConn{}, rests: map[peer]time.Time{}}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

// Close ends it. What it has not let go by then it never does.
func (c *Carrier) Close() {
	c.stop()
	c.wg.Wait()
	for _, conn := range c.conns {
		_ = conn.Close()
	}
}

// Plan says where each section is to go now. What is on its way elsewhere turns round.
func (c *Carrier) Plan(plan map[terms.Section]Target) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.plan = plan
	for t := range c.trips {
		for _, it := range t.items {
			if c.planned(it) != it.Target {
				t.stop()
				break
			}
		}
	}
}

// planned is where the section is to go now. It needs mu.
func (c *Carrier) planned(it Item) Target {
	if now, ok := c.plan[it.Section]; ok && now.Epoch == it.Epoch {
		return now
	}
	return it.Target
}

// Carry sends the windows of closed sections, in which nobody takes numbers any more.
func (c *Carrier) Carry(items []Item) { c.setOut(items, time.Now().Add(patience)) }

// setOut begins a trip to each next owner. All are over by that time. What is to come
// back to this session need not travel: see Stage.Keep.
func (c *Carrier) setOut(items []Item, by time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	trips := map[peer]*trip{}
	for _, it := range items {
		if it.Target = c.planned(it); it.To == c.cfg.Session {
			it.Then()
			continue
		}
		k := peer{it.To, it.Addr}
		if trips[k] == nil {
			trips[k] = &trip{peer: k}
		}
		trips[k].items = append(trips[k].items, it)
	}
	for _, t := range trips {
		ctx, stop := context.WithDeadline(c.ctx, by)
		t.stop = stop
		c.trips[t] = struct{}{}
		c.wg.Go(func() {
			defer stop()
			left, err := c.travel(ctx, t)
			c.arrived(t, left, err, by)
		})
	}
}

// arrived ends a trip, of which left did not arrive: that goes to whoever is planned now,
// if it is another one, or without its windows.
func (c *Carrier) arrived(t *trip, left []Item, err error, by time.Time) {
	var turned, lost []Item
	c.mu.Lock()
	delete(c.trips, t)
	for _, it := range left {
		if c.planned(it) != it.Target && time.Now().Before(by) {
			turned = append(turned, it)
		} else {
			lost = append(lost, it)
		}
	}
	failed := err != nil && !errors.Is(err, errResting)
	if failed && len(lost) > 0 {
		c.rests[t.peer] = time.Now().Add(restFor)
	}
	if conn := c.conns[t.peer]; failed && conn != nil {
		_ = conn.Close()
		delete(c.conns, t.peer)
	}
	c.mu.Unlock()
	if c.ctx.Err() != nil {
		return
	}
	c.cfg.Sent(len(t.items)-len(left)-t.unfit, len(lost)+t.unfit)
	if failed {
		c.cfg.Logger.Warn("deduplication caches not transferred; the next owner starts with empty ones", zap.String("to", t.addr),
			zap.Uint64("to_session", uint64(t.to)), zap.Int("given_up", len(lost)), zap.Int("go_elsewhere", len(turned)), zap.Error(err))
	}
	c.letGo(lost)
	c.setOut(turned, by)
}

// letGo has the sections released, unless the carrier is closed.
func (c *Carrier) letGo(items []Item) {
	for i := range items {
		if c.ctx.Err() == nil {
			items[i].Then()
		}
	}
}

var errResting = errors.New("the next owner did not answer a moment ago")

func (c *Carrier) conn(k peer) (PeerConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.rests[k]) {
		return nil, errResting
	}
	if conn := c.conns[k]; conn != nil {
		return conn, nil
	}
	conn, err := c.cfg.Dial(k.addr)
	if err == nil {
		c.conns[k] = conn
	}
	return conn, err
}

// travel sends the windows, small ones together, and lets each section go when all of its
// window has arrived. With an error, left has not.
func (c *Carrier) travel(ctx context.Context, t *trip) (left []Item, err error) {
	left = t.items
	conn, err := c.conn(t.peer)
	if err != nil {
		return left, err
	}
	var parts []*seqpb.WindowPart
	whole, bytes := 0, 0 // so many of left are in parts to their ends
	send := func() error {
		if len(parts) > 0 {
			req := c.request(t.peer)
			req.Parts = parts
			if err := call(ctx, conn, req); err != nil {
				return err
			}
		}
		c.letGo(left[:whole])
		left, parts, whole, bytes = left[whole:], nil, 0, 0
		return nil
	}
	for _, it := range t.items {
		all := c.parts(t.peer, it)
		if all == nil {
			t.unfit++
		}
		for _, p := range all {
			if bytes > 0 && bytes+len(p.Window) > messageBytes {
				if err := send(); err != nil {
					return left, err
				}
			}
			parts = append(parts, p)
			bytes += len(p.Window) + 64
		}
		whole++
	}
	return left, send()
}

func (c *Carrier) request(to peer) *seqpb.TakeWindowRequest {
	return &seqpb.TakeWindowRequest{ClusterId: c.cfg.ClusterID, FromSession: uint64(c.cfg.Session), ToSession: uint64(to.to)}
}

// parts are a section's window as it is sent; nil: it cannot be.
func (c *Carrier) parts(to peer, it Item) []*seqpb.WindowPart {
	now := uint64(time.Now().UnixMilli())
	e, err := c.cfg.Window.Parting(it.Section, it.Held, now)
	encoded := split(e)
	if err != nil || encoded == nil {
		c.cfg.Logger.Warn("deduplication cache not transferred", zap.Uint32("section", uint32(it.Section)),
			zap.Int("records", len(e.Entries)), zap.Error(err))
		return nil
	}
	if c.cfg.Window.SectionEntries(it.Section) > transferMax {
		c.cfg.Logger.Warn("section has too many request IDs to move; only the newest are transferred",
			zap.Uint32("section", uint32(it.Section)), zap.Int("records", len(e.Entries)))
	}
	parts, req := make([]*seqpb.WindowPart, len(encoded)), c.request(to)
	for i, b := range encoded {
		parts[i] = &seqpb.WindowPart{
			Section: uint32(it.Section), Epoch: uint64(it.Epoch), Part: uint32(i), Parts: uint32(len(parts)), TakenMs: now, Window: b,
			Permit: []byte(it.Permit),
		}
		parts[i].Checksum = checksum(req, parts[i])
	}
	return parts
}

// call repeats what may succeed if it is repeated, while there is time: a next owner
// that has just started may not know its session yet, and a busy one is still importing.
func call(ctx context.Context, conn PeerConn, req *seqpb.TakeWindowRequest) error {
	for pause := pauseMin; ; pause *= 2 {
		rep, err := conn.TakeWindow(ctx, req)
		if r := rep.GetRefusal(); err == nil && r != nil && r.Code != seqpb.RefusalCode_REFUSAL_NONE {
			err = fmt.Errorf("refused (%v): %s", r.Code, r.Message)
			if r.Code != seqpb.RefusalCode_REFUSAL_NOT_READY && r.Code != seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED &&
				r.Code != seqpb.RefusalCode_REFUSAL_BUSY {
				return err
			}
		}
		if err == nil || !notify.Pause(ctx, pause) {
			return err
		}
	}
}
