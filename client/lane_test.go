package client

import (
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestWhenALaneMaySend(t *testing.T) {
	const now, afterReply = time.Duration(0), time.Duration(-1)
	opts, sent := defaults(), time.Unix(1000, 0)
	for name, c := range map[string]struct {
		lane               lane
		queued, inFlight   int
		near, hasID, exact bool
		timeout, want      time.Duration
	}{
		"nothing in flight":      {lane: lane{last: 5, congested: true}, queued: 1, near: true, want: now},
		"at the limit":           {queued: opts.maxBatch, inFlight: opts.inFlight, want: afterReply},
		"near node":              {lane: lane{last: 5}, queued: opts.maxBatch, inFlight: 1, near: true, want: afterReply},
		"near node, request ID":  {lane: lane{last: 5}, queued: 1, inFlight: 1, near: true, hasID: true, want: lateAfter},
		"full batch":             {lane: lane{congested: true}, queued: opts.maxBatch, inFlight: 1, want: now},
		"congested":              {lane: lane{congested: true}, queued: 1, inFlight: 1, timeout: time.Hour, want: lateAfter + slowReplyAfter},
		"congested, little time": {lane: lane{congested: true}, queued: 1, inFlight: 1, timeout: 80 * time.Millisecond, want: 12 * time.Millisecond},
		"congested, many keys":   {lane: lane{congested: true}, queued: fewKeys, inFlight: 1, want: lateAfter},
		"exact space":            {queued: 1, inFlight: 1, exact: true, want: now},
		"distant node":           {lane: lane{last: 5}, queued: 1, inFlight: 1, want: lateAfter},
	} {
		l, k := c.lane, &call{timeout: c.timeout}
		l.sent, l.queue = sent, slices.Repeat([]*op{{call: k, hasID: c.hasID, exact: c.exact}}, c.queued)
		got := afterReply
		if at, ok := l.sendAt(&opts, c.inFlight, c.near); ok {
			got = max(at.Sub(sent), now)
		}
		if got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestHealthOfANode(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		silence, usual time.Duration
		want           health
	}{
		{149 * ms, 0, answering}, {150 * ms, 0, slow}, {799 * ms, 0, slow}, {800 * ms, 0, dead},
		{400 * ms, 450 * ms, answering}, {900 * ms, time.Second, answering}, {time.Second, time.Second, dead},
	} {
		if got := healthOf(c.silence, c.usual); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestTwoSpacesWithOneIDShareNoLane(t *testing.T) {
	var n node
	before, after := &op{space: &terms.Space{ID: 3, Name: "chat"}}, &op{space: &terms.Space{ID: 3, Name: "inbox"}}
	if first := n.lane(before); n.lane(after).space.Name != "inbox" || n.lane(before) != first {
		t.Error("an operation would be sent to another space")
	}
}
