package redis

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"
)

func expectText(t *testing.T, r io.Reader, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(r, got); string(got) != want {
		t.Fatalf("got %q %v, want %q", got, err, want)
	}
}

const subscribedReply = "*3\r\n$9\r\nsubscribe\r\n$6\r\n+sdown\r\n:1\r\n"

func TestPublishedMessagesReachOnlySubscribersAndKeepTheirOrder(t *testing.T) {
	alsoWithTLS(t, func(t *testing.T, cfg Config) {
		s, _ := start(t, cfg)
		subscriber, other := raw(t, s), raw(t, s)
		_, _ = io.WriteString(other, "PING\r\n")
		expectText(t, other, "+PONG\r\n")
		_, _ = io.WriteString(subscriber, "SUBSCRIBE +sdown\r\n")
		expectText(t, subscriber, subscribedReply)
		var want strings.Builder
		for i := range int64(pushesMax) {
			s.publish(func(c *client) { c.t.w.int(i) })
			fmt.Fprintf(&want, ":%d\r\n", i)
		}
		expectText(t, subscriber, want.String())
		_, _ = io.WriteString(other, "PING\r\n")
		expectText(t, other, "+PONG\r\n")

		subscriber.Close()
		awaitConns(t, s, 1)
		s.subscribers.mu.Lock()
		defer s.subscribers.mu.Unlock()
		if n := len(s.subscribers.waiting); n != 0 {
			t.Errorf("%d subscribers are left", n)
		}
	})
}

func TestSubscriberThatDoesNotReadIsDisconnected(t *testing.T) {
	s, _ := start(t, Config{})
	c := servePipe(t, s)
	_, _ = io.WriteString(c, "SUBSCRIBE +sdown\r\n")
	expectText(t, bufio.NewReader(c), subscribedReply)
	for range 2*pushesMax + 1 {
		s.publish(func(c *client) { c.t.w.simple("news") })
	}
	awaitConns(t, s, 0)
}
