package msglog

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

// manualGateway has no goroutines, and so makes no query.
func manualGateway() *Gateway {
	return &Gateway{ctx: context.Background(), started: time.Now(), live: readQueue{rowsMax: readRowsMax}, backlog: readQueue{rowsMax: readRowsMax}}
}

// join adds devices at the cursor 0, each in a conversation of its own.
func (g *Gateway) join(devices int, issued int64) (subs []*Subscription) {
	for i := range devices {
		s := &Subscription{gateway: g, window: followRows, conv: &conv{name: strconv.Itoa(i), issued: issued, reported: time.Now()}}
		s.device = g.newDevice(false)
		s.device.subs[s.conv.name] = s
		g.readSoon(s)
		subs = append(subs, s)
	}
	return subs
}

func (g *Gateway) reportNext(subs ...*Subscription) {
	for _, s := range subs {
		s.conv.issued++
		g.readSoon(s)
	}
}

func TestBusyConversationKeepsItsPlaceAndWaitsForNoBacklog(t *testing.T) {
	g := manualGateway()
	returning, online := g.join(1000, 100), g.join(2*batchConversationsMax, 0)
	g.reportNext(online...)
	for range 2 { // in a batch, and then in the queue
		g.reportNext(online[7], returning[7])
		g.endPauses(time.Now().Add(time.Hour))
	}
	if !slices.Equal(g.live.subs, online) || !slices.Equal(g.backlog.subs, returning) {
		t.Fatalf("the queues have %d and %d subscriptions, or another order", len(g.live.subs), len(g.backlog.subs))
	}
	live, backlog := g.live.take(), g.backlog.take()
	if len(live.subs) != batchConversationsMax || len(backlog.subs) != readRowsMax/followRows {
		t.Errorf("the reads have %d and %d conversations", len(live.subs), len(backlog.subs))
	}
}

func TestOnlyAQuietConversationThatLeapsAheadJoinsTheBacklog(t *testing.T) {
	g := manualGateway()
	subs := g.join(2, 0)
	subs[0].conv.reported, subs[1].conv.reported = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	for _, s := range subs {
		g.convs, s.conv.subs = map[string]*conv{s.conv.name: s.conv}, map[*Subscription]struct{}{s: {}}
		g.report([]client.Reading{{Key: client.In("conv", s.conv.name), Current: 1000}})
	}
	if !slices.Equal(g.backlog.subs, subs[:1]) || !subs[1].live {
		t.Errorf("the backlog has %d conversations", len(g.backlog.subs))
	}
}

func TestFailingReadsAreSplitUntilTheirCauseStandsAlone(t *testing.T) {
	g := manualGateway()
	subs, q := g.join(500, 10), &g.backlog
	var served []*Subscription
	for reads := 0; len(q.subs) > 0; reads++ {
		if reads == 200 {
			t.Fatalf("%d conversations were served", len(served))
		}
		r := q.take()
		if r.rows > 1000 || slices.Contains(r.subs, subs[300]) {
			g.readFailed(q, r, nil, time.Now())
			continue
		}
		q.succeeded(0)
		served = append(served, r.subs...)
	}
	if !slices.Equal(served, slices.Concat(subs[:300], subs[301:])) {
		t.Errorf("%d conversations were served, or in another order", len(served))
	}
	g.endPauses(time.Now().Add(time.Hour))
	g.join(5, 10)
	if r := q.take(); !slices.Equal(r.subs, subs[300:301]) || r.rows != 1 {
		t.Errorf("the cause is read again among %d conversations, with %d rows", len(r.subs), r.rows)
	}
}

func TestDevicesThatTakeNothingHoldBoundedMemoryAndStopNobody(t *testing.T) {
	g := manualGateway()
	subs := g.join(2000, 100)
	page := Page{Messages: []Message{{Seq: 1, Body: make([]byte, 100_000)}}, Cursor: 1}
	for g.backlog.bodyBytes = 100_000; len(g.backlog.subs) > 0; {
		for _, s := range g.backlog.take().subs {
			s.receive(scan{Progress: Progress{Page: page}})
		}
	}
	if g.unreadBytes < allUnreadBytesMax || g.unreadBytes > allUnreadBytesMax+readBytesMax {
		t.Errorf("the gateway holds %d bytes", g.unreadBytes)
	}
	_, _, _ = subs[1999].device.take()
	if r := g.backlog.take(); !slices.Equal(r.subs, subs[1999:]) {
		t.Errorf("after a device has asked, %d are read", len(r.subs))
	}
	for _, s := range subs {
		s.fail(ErrRemoved)
	}
	if g.unreadBytes != 0 {
		t.Errorf("%d bytes outlive their subscriptions", g.unreadBytes)
	}
}

func TestDevicesWithManyRoomsKeepTheMemoryLimit(t *testing.T) {
	const rooms, size = 100, 200_000
	g := manualGateway()
	g.backlog.bodyBytes = size / followRows
	read := func() {
		for _, s := range g.backlog.take().subs {
			s.receive(scan{Progress: Progress{Page: Page{Messages: []Message{{Body: make([]byte, size)}}, Cursor: followRows}}})
			s.reading = false
		}
	}
	// next is Device.Next, with the reads that the Gateway would make meanwhile.
	next := func(d *Device) *Subscription {
		s, _, _ := d.take()
		for len(g.backlog.subs) > 0 {
			read()
		}
		if s == nil {
			s, _, _ = d.take()
		}
		return s
	}
	var d *Device
	for range 50 { // Each device takes one page, and then stalls.
		d = g.newDevice(false)
		for _, s := range g.join(rooms, followRows) {
			s.device, d.subs[s.conv.name] = d, s
		}
		if next(d) == nil {
			t.Fatal("a device that asks gets nothing")
		}
	}
	if g.unreadBytes < allUnreadBytesMax || g.unreadBytes > allUnreadBytesMax+readBytesMax {
		t.Errorf("the gateway holds %d bytes", g.unreadBytes)
	}
	pages := 1
	for next(d) != nil {
		pages++
	}
	if pages != rooms {
		t.Errorf("while the gateway is full, a device gets %d of its %d rooms", pages, rooms)
	}
}

func TestDeviceGetsNoErrorOfARemovedConversation(t *testing.T) {
	g := manualGateway()
	s := g.join(1, 1)[0]
	s.conv.subs = map[*Subscription]struct{}{s: {}}
	s.fail(ErrCursorAhead)
	s.Remove()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if name, _, err := s.device.Next(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("%q got %v", name, err)
	}
}

func TestPurgeIsReportedAlthoughAnotherReadFollows(t *testing.T) {
	s := manualGateway().join(1, 6)[0]
	s.receive(scan{Progress: Progress{Page: Page{Cursor: 5, Purged: true}}})
	s.receive(scan{Progress: Progress{Page: Page{Cursor: 6, Messages: []Message{{Seq: 6}}}}})
	if _, page, err := s.device.take(); err != nil || !page.Purged || len(page.Messages) != 1 {
		t.Errorf("got %+v, %v", page, err)
	}
}

func TestBusyConversationKeepsItsVoidingTurn(t *testing.T) {
	g, now := manualGateway(), time.Now()
	s := g.join(1, 0)[0]
	s.vacancies = []vacancy{{overdue: now}}
	g.postpone([]*Subscription{s}, false, now)
	g.reportNext(s)
	if due := g.takeDue(true, now); len(due) != 1 {
		t.Error("a new message has cost the conversation its turn")
	}
}
