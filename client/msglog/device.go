package msglog

import (
	"context"
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// Device is one subscription to all of a device's conversations. It is safe for concurrent use.
type Device struct {
	gateway *Gateway
	// ctx ends when the Device or its Gateway is closed, with the error of Next as its cause. ready wakes Next.
	ctx   context.Context
	stop  context.CancelCauseFunc
	ready chan struct{}
	// single is set if Gateway.Add has made the Device. It then ends with its only subscription.
	single bool
	// Gateway.mu guards these fields. due has the subscriptions that Next has to look at, in the order of their turns.
	subs map[string]*Subscription
	due  []*Subscription
	// asking is set from a Next that has found nothing until the next page. While the Gateway is full, a read clears it too.
	asking bool
	// deferred is set if the Gateway has put off a read for the Device, because it was full.
	deferred bool
}

func (g *Gateway) newDevice(single bool) *Device {
	ctx, stop := context.WithCancelCause(g.ctx)
	return &Device{gateway: g, ctx: ctx, stop: stop, ready: make(chan struct{}, 1), single: single, subs: map[string]*Subscription{}}
}

// Subscribe returns a Device that follows the given conversations, each from its cursor. The caller must close it.
// If Add refuses a conversation, Next reports that, and the others go on.
func (g *Gateway) Subscribe(cursors map[string]int64) (*Device, error) {
	d := g.newDevice(false)
	for conversation, cursor := range cursors {
		if err := d.Add(conversation, cursor); err != nil && (conversation == "" || errors.Is(err, ErrRemoved)) {
			d.Close()
			return nil, err
		} else if err != nil {
			g.mu.Lock()
			(&Subscription{gateway: g, device: d, conv: &conv{name: conversation}}).fail(err)
			g.mu.Unlock()
		}
	}
	return d, nil
}

// Add follows a conversation after a cursor, which is 0 or the Cursor of a Page. It does not block. A conversation that
// the Device follows already keeps its place.
func (d *Device) Add(conversation string, cursor int64) error {
	_, err := d.gateway.add(d, conversation, cursor)
	return err
}

// Remove stops following a conversation, and discards its messages that Next has not returned.
func (d *Device) Remove(conversation string) {
	d.gateway.mu.Lock()
	s := d.subs[conversation]
	d.gateway.mu.Unlock()
	if s != nil {
		s.Remove()
	}
}

// Cursors returns each conversation's cursor; see Subscription.Cursor.
func (d *Device) Cursors() map[string]int64 {
	d.gateway.mu.Lock()
	defer d.gateway.mu.Unlock()
	cursors := make(map[string]int64, len(d.subs))
	for conversation, s := range d.subs {
		cursors[conversation] = s.taken
	}
	return cursors
}

// Close removes all conversations, and ends Next with ErrRemoved.
func (d *Device) Close() {
	d.stop(ErrRemoved)
	for conversation := range d.Cursors() {
		d.Remove(conversation)
	}
}

// Next is like Subscription.Next for all the conversations, which take turns. An error that comes with a conversation,
// such as ErrCursorAhead, has removed only that conversation, so call Next again. Any other error is that of ctx, or ErrRemoved.
func (d *Device) Next(ctx context.Context) (conversation string, page Page, err error) {
	for d.ctx.Err() == nil {
		s, page, err := d.take()
		if err != nil {
			s.Remove()
			return s.conv.name, Page{}, fmt.Errorf("msglog: following %q: %w", s.conv.name, err)
		} else if s != nil {
			return s.conv.name, page, nil
		}
		select {
		case <-d.ready:
		case <-d.ctx.Done():
		case <-ctx.Done():
			return "", Page{}, ctx.Err()
		}
	}
	return "", Page{}, fmt.Errorf("msglog: %w", context.Cause(d.ctx))
}

// take returns the next subscription that has a page or an error to report, or nil.
func (d *Device) take() (found *Subscription, page Page, err error) {
	d.gateway.mu.Lock()
	defer d.gateway.mu.Unlock()
	for found == nil && len(d.due) > 0 {
		s := d.due[0]
		d.due, s.due = d.due[1:], false
		page, s.taken = s.unread, max(s.taken, s.unread.Cursor)
		s.dropUnread()
		s.resume()
		if page.hasNews() || s.err != nil && !errors.Is(s.err, ErrRemoved) {
			found, err = s, s.err
		}
	}
	if d.asking = found == nil; d.deferred && d.mayRead() {
		d.deferred = false
		for _, s := range d.subs {
			s.resume()
		}
	}
	return found, page, err
}

// mayRead reports whether the memory limit allows a read. A full Gateway reads only what Next will return at once.
func (d *Device) mayRead() bool { return !d.gateway.isFull() || d.asking && len(d.due) == 0 }

func (g *Gateway) isFull() bool { return g.unreadBytes >= allUnreadBytesMax }

// wake tells the subscription's reader to look at it. The caller holds Gateway.mu.
func (s *Subscription) wake() {
	if d := s.device; !s.due {
		d.due, s.due = append(d.due, s), true
		notify.Ring(d.ready)
	}
}
