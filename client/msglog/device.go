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
	// ctx ends when the Device or its Gateway is closed. ready wakes Next.
	ctx   context.Context
	stop  context.CancelFunc
	ready chan struct{}
	// Gateway.mu guards these fields. due has the subscriptions that Next has to look at, in the order of their turns.
	subs map[string]*Subscription
	due  []*Subscription
}

// Subscribe returns a Device that follows the given conversations, each from its cursor. The caller must close it.
func (g *Gateway) Subscribe(cursors map[string]int64) (*Device, error) {
	d := &Device{gateway: g, ready: make(chan struct{}, 1), subs: map[string]*Subscription{}}
	d.ctx, d.stop = context.WithCancel(g.ctx)
	for conversation, cursor := range cursors {
		if err := d.Add(conversation, cursor); err != nil {
			d.Close()
			return nil, err
		}
	}
	return d, nil
}

// Add is like Gateway.Add. A conversation that the Device follows already keeps its place.
func (d *Device) Add(conversation string, cursor int64) error {
	_, err := d.gateway.add(conversation, cursor, d)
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
	d.stop()
	for conversation := range d.Cursors() {
		d.Remove(conversation)
	}
}

// Next is like Subscription.Next for all the conversations, which take turns. An error that comes with a conversation,
// such as ErrCursorAhead, has removed only that conversation. Any other error is that of ctx, or ErrRemoved.
func (d *Device) Next(ctx context.Context) (conversation string, page Page, err error) {
	for d.ctx.Err() == nil {
		switch s, page, err := d.take(); {
		case s == nil:
			select {
			case <-d.ready:
			case <-d.ctx.Done():
			case <-ctx.Done():
				return "", Page{}, ctx.Err()
			}
		case err != nil && !errors.Is(err, ErrRemoved):
			s.Remove()
			return s.conv.name, Page{}, fmt.Errorf("msglog: following %q: %w", s.conv.name, err)
		case page.hasNews():
			return s.conv.name, page, nil
		}
	}
	return "", Page{}, fmt.Errorf("msglog: %w", ErrRemoved)
}

// take returns what the subscription whose turn it is has to report. The subscription is nil if none is due.
func (d *Device) take() (*Subscription, Page, error) {
	d.gateway.mu.Lock()
	defer d.gateway.mu.Unlock()
	if len(d.due) == 0 {
		return nil, Page{}, nil
	}
	s := d.due[0]
	d.due, s.due = d.due[1:], false
	page := s.takeLocked()
	if page.hasNews() {
		s.wake() // The Gateway reads most for a device that has asked again and found nothing.
	}
	return s, page, s.err
}

// wake tells the subscription's reader to look at it. The caller holds Gateway.mu.
func (s *Subscription) wake() {
	notify.Ring(s.ready)
	if d := s.device; d != nil && !s.due {
		d.due, s.due = append(d.due, s), true
		notify.Ring(d.ready)
	}
}
