package requestid

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// transferTimeout limits how long a handover waits to send request IDs to the new owner. It
	// matches the default time for a lease to expire: sections assigned to an unresponsive node are
	// unavailable for that long anyway.
	transferTimeout = 2500 * time.Millisecond
	// peerCooldown is how long the Carrier skips a new owner that did not respond, so that a
	// handover of many sections still finishes in time.
	peerCooldown = 3 * time.Second
	// pauseMin is the initial retry backoff. It doubles with each retry.
	pauseMin = 2 * time.Millisecond
)

// PeerConn is a connection to another AllocSvr.
type PeerConn interface {
	// TakeWindow sends cache chunks to the peer. It must return when ctx ends.
	TakeWindow(ctx context.Context, req *seqpb.TakeWindowRequest) (*seqpb.TakeWindowReply, error)
	Close() error
}

// DialPeer connects to the AllocSvr at addr. It must not block for long.
type DialPeer func(addr string) (PeerConn, error)

// Config configures a Carrier. All fields are required.
type Config struct {
	ClusterID string
	Session   terms.SessionID
	Window    *Window
	Dial      DialPeer
	// Sent is a callback that receives the number of delivered and undelivered caches.
	Sent   func(arrived, failed int)
	Logger *zap.Logger
}

// Target is a section's planned new owner.
type Target struct {
	// Epoch is the epoch that the section will have at the new owner. To and Addr are that owner's
	// session ID and address.
	Epoch terms.Epoch
	To    terms.SessionID
	Addr  string
	// Permit is a token from the leader that proves to the new owner that the sender owns the
	// section.
	Permit string
}

// Item identifies a section that this node has stopped serving, and whose deduplication cache must
// be sent to the new owner.
type Item struct {
	Section terms.Section
	Target
	// Then is a callback that runs with the session that the cache has reached, or with 0 if its transfer
	// was abandoned. It must not block.
	Then func(reached terms.SessionID)
}

// Carrier sends one session's deduplication caches to the sections' new owners. It runs one
// goroutine per transfer in flight.
type Carrier struct {
	cfg  Config
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu        sync.Mutex
	plan      map[terms.Section]Target
	transfers map[*transfer]struct{}
	conns     map[peer]PeerConn
	cooldowns map[peer]time.Time // when each unresponsive peer may be tried again
}

type peer struct {
	to   terms.SessionID
	addr string
}

// transfer is a list of caches that are sent, in order, to one new owner.
type transfer struct {
	peer
	items []Item
	stop  context.CancelFunc
	// unsendable counts the caches that could not be exported or encoded.
	unsendable int
}

// NewCarrier returns a Carrier, which the caller must close.
func NewCarrier(cfg Config) *Carrier {
	c := &Carrier{cfg: cfg, transfers: map[*transfer]struct{}{}, conns: map[peer]PeerConn{}, cooldowns: map[peer]time.Time{}}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

// Close cancels all transfers and waits for them to end. Item.Then is never called for the canceled
// items.
func (c *Carrier) Close() {
	c.stop()
	c.wg.Wait()
	for _, conn := range c.conns {
		_ = conn.Close()
	}
}

// Plan records the intended new owner of each section. If that owner has changed, a transfer in
// flight is redirected to the new one.
func (c *Carrier) Plan(plan map[terms.Section]Target) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.plan = plan
	for t := range c.transfers {
		for _, it := range t.items {
			if c.planned(it) != it.Target {
				t.stop()
				break
			}
		}
	}
}

// Returns the section's latest planned owner. The caller must hold c.mu.
func (c *Carrier) planned(it Item) Target {
	if now, ok := c.plan[it.Section]; ok && now.Epoch == it.Epoch {
		return now
	}
	return it.Target
}

// Carry starts sending the caches of the given sections, which must be closed and have no calls in
// flight.
func (c *Carrier) Carry(items []Item) { c.startTransfers(items, time.Now().Add(transferTimeout)) }

// startTransfers starts one transfer per new owner. Sections that stay on this node need no
// transfer.
func (c *Carrier) startTransfers(items []Item, by time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	trips := map[peer]*transfer{}
	for _, it := range items {
		if it.Target = c.planned(it); it.To == c.cfg.Session {
			it.Then(it.To)
			continue
		}
		k := peer{it.To, it.Addr}
		if trips[k] == nil {
			trips[k] = &transfer{peer: k}
		}
		trips[k].items = append(trips[k].items, it)
	}
	for _, t := range trips {
		ctx, stop := context.WithDeadline(c.ctx, by)
		t.stop = stop
		c.transfers[t] = struct{}{}
		c.wg.Go(func() {
			defer stop()
			left, err := c.send(ctx, t)
			c.finishTransfer(t, left, err, by)
		})
	}
}

// finishTransfer ends a transfer and handles its undelivered sections. A section's cache is sent
// again if its planned owner has changed and time remains. Otherwise the section is released
// without its cache.
func (c *Carrier) finishTransfer(t *transfer, left []Item, err error, by time.Time) {
	var turned, lost []Item
	c.mu.Lock()
	delete(c.transfers, t)
	for _, it := range left {
		if c.planned(it) != it.Target && time.Now().Before(by) {
			turned = append(turned, it)
		} else {
			lost = append(lost, it)
		}
	}
	failed := err != nil && !errors.Is(err, errPeerInCooldown)
	if failed && len(lost) > 0 {
		c.cooldowns[t.peer] = time.Now().Add(peerCooldown)
	}
	if conn := c.conns[t.peer]; failed && conn != nil {
		_ = conn.Close()
		delete(c.conns, t.peer)
	}
	c.mu.Unlock()
	if c.ctx.Err() != nil {
		return
	}
	c.cfg.Sent(len(t.items)-len(left)-t.unsendable, len(lost)+t.unsendable)
	if failed {
		c.cfg.Logger.Warn("deduplication caches not transferred; the next owner starts with empty ones", zap.String("to", t.addr),
			zap.Uint64("to_session", uint64(t.to)), zap.Int("given_up", len(lost)), zap.Int("go_elsewhere", len(turned)), zap.Error(err))
	}
	c.releaseItems(lost, 0)
	c.startTransfers(turned, by)
}

func (c *Carrier) releaseItems(items []Item, reached terms.SessionID) {
	for i := range items {
		if c.ctx.Err() == nil {
			items[i].Then(reached)
		}
	}
}

var errPeerInCooldown = errors.New("the next owner is skipped because it recently failed to respond")

func (c *Carrier) conn(k peer) (PeerConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.cooldowns[k]) {
		return nil, errPeerInCooldown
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

// send transmits a transfer's caches, combining small ones into one message, and releases each
// section once its whole cache is delivered. On error, left holds the undelivered items.
func (c *Carrier) send(ctx context.Context, t *transfer) (left []Item, err error) {
	left = t.items
	conn, err := c.conn(t.peer)
	if err != nil {
		return left, err
	}
	var parts []*seqpb.WindowPart
	whole, bytes := 0, 0
	send := func() error {
		if len(parts) > 0 {
			req := c.request(t.peer)
			req.Parts = parts
			if err := call(ctx, conn, req); err != nil {
				return err
			}
		}
		c.releaseItems(left[:whole], t.to)
		left, parts, whole, bytes = left[whole:], nil, 0, 0
		return nil
	}
	for _, it := range t.items {
		all := c.parts(t.peer, it)
		if all == nil {
			t.unsendable++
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

// parts encodes a section's cache as chunks. It returns nil if the cache cannot be sent.
func (c *Carrier) parts(to peer, it Item) []*seqpb.WindowPart {
	now := uint64(time.Now().UnixMilli())
	e, err := c.cfg.Window.Parting(it.Section, c.cfg.Window.Now())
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

// call sends req and retries until ctx ends if the failure is temporary, for example because the
// peer is busy or still starting.
func call(ctx context.Context, conn PeerConn, req *seqpb.TakeWindowRequest) error {
	retry := backoff.Policy{First: pauseMin, Longest: time.Second}
	for pauses := 0; ; pauses++ {
		rep, err := conn.TakeWindow(ctx, req)
		if r := rep.GetRefusal(); err == nil && r != nil && r.Code != seqpb.RefusalCode_REFUSAL_NONE {
			err = fmt.Errorf("refused (%v): %s", r.Code, r.Message)
			if r.Code != seqpb.RefusalCode_REFUSAL_NOT_READY && r.Code != seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED &&
				r.Code != seqpb.RefusalCode_REFUSAL_BUSY {
				return err
			}
		}
		if err == nil || !notify.Pause(ctx, retry.Delay(pauses)) {
			return err
		}
	}
}
