package main

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

var eventsAt = uint64(time.Date(2026, 1, 2, 3, 4, 5, 6_000_000, time.Local).UnixMilli())

var events = []*seqpb.Event{
	{Number: 7, TimeMs: eventsAt, Kind: "node lost", Set: "s1", About: "a1", Detail: "its lease ran out"},
	{Number: 8, TimeMs: eventsAt, Kind: "drain", Set: "s1", About: "a9", User: "ann", From: "10.0.0.9:4242", Detail: "there is no a9\n", Failed: true},
}

func TestAuditPrintsEventsWithUserAndResult(t *testing.T) {
	s := scripted(t, replies{"Events": {&seqpb.EventsReply{Events: events}, &seqpb.EventsReply{}}})
	golden(t, s.addr, []struct{ args, want string }{
		{"audit", `TIME                 SET  EVENT      ABOUT  USER  FROM           RESULT
2026-01-02 03:04:05  s1   node lost  a1                          its lease ran out
2026-01-02 03:04:05  s1   drain      a9     ann   10.0.0.9:4242  "there is no a9\n"
`},
		{"audit --after 8 --output json", ""},
	})
	if q := s.asked()[1].(*seqpb.EventsRequest); q.After != 8 {
		t.Errorf("asked %+v", q)
	}
}
