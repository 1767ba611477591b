package msglog

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// queryTimeout frees the slot of a query whose connection hangs.
const queryTimeout = 30 * time.Second

// query reads or voids for the subscriptions, and schedules their next turns.
func (g *Gateway) query(subs []*Subscription, voids bool) {
	ctx, cancel := context.WithTimeout(g.ctx, queryTimeout)
	defer cancel()
	look := g.read
	if voids {
		look = g.recheck
	}
	scans, err := look(ctx, subs)
	var voided voiding
	if err != nil {
		scans = make([]scan, len(subs))
		for i := range scans {
			scans[i].Waiting = true
		}
	} else if voids {
		voided, err = g.log.voidOverdue(ctx, scans)
	}
	if err != nil {
		g.complain(fmt.Errorf("msglog: following %d conversations: %w", len(subs), err))
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	*g.freeSlots(voids)++
	notify.Ring(g.changed)
	now := time.Now()
	var waiting []*Subscription
	for i, s := range subs {
		s.reading, s.holes = false, scans[i].holes
		overdue := len(s.holes) > 0 && !s.holes[0].overdue.After(now)
		switch {
		case !s.behind():
		case !scans[i].Waiting, voided.changed[s.room.name], s.again && !(s.blocked() && overdue):
			g.readSoon(s)
		default:
			if voids && overdue && !voided.more {
				s.voidAfter = g.sharedTurn(now)
			}
			waiting = append(waiting, s)
		}
	}
	g.postpone(waiting, voided.more, now)
}

// read passes the subscriptions their next messages.
func (g *Gateway) read(ctx context.Context, subs []*Subscription) ([]scan, error) {
	followers := make([]Follower, len(subs))
	g.mu.Lock()
	for i, s := range subs {
		followers[i] = Follower{s.room.name, s.cursor, s.room.issued, s.room.reported}
	}
	g.mu.Unlock()
	scans, err := g.log.scanMany(ctx, followers)
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, found := range scans {
		subs[i].receive(found)
	}
	return scans, err
}

func (g *Gateway) recheck(ctx context.Context, subs []*Subscription) ([]scan, error) {
	holes := make([][]hole, len(subs))
	g.mu.Lock()
	for i, s := range subs {
		holes[i] = s.holes
	}
	g.mu.Unlock()
	return g.log.recheck(ctx, holes)
}
