//go:build linux

package conformance

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// scriptedStream is an event stream whose events the test writes.
type scriptedStream struct {
	Keys   []string
	host   string
	resume string
	events chan string
	closed <-chan struct{}
}

// scriptedNodes starts two nodes, and returns a session and a function that awaits its next stream.
func scriptedNodes(t *testing.T, d *driver) (session, func() *scriptedStream) {
	opened := make(chan *scriptedStream, 100)
	serve := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := &scriptedStream{host: r.Host, events: make(chan string, 1000), closed: r.Context().Done()}
		if err := json.NewDecoder(r.Body).Decode(s); err != nil {
			return // The test has ended.
		}
		s.resume = r.URL.Query().Get("resume")
		opened <- s
		for {
			select {
			case event, open := <-s.events:
				if !open {
					return
				}
				fmt.Fprintf(w, "data: %s\n\n", event)
				w.(http.Flusher).Flush()
			case <-s.closed:
				return
			case <-t.Context().Done():
				return
			}
		}
	})
	var urls []string
	for range 2 {
		node := httptest.NewServer(serve)
		t.Cleanup(node.Close)
		urls = append(urls, node.URL)
	}
	return d.open(t, fields{"urls": urls, "attempt_timeout_ms": 60_000}), func() *scriptedStream {
		t.Helper()
		select {
		case s := <-opened:
			return s
		case <-time.After(patience):
			t.Fatal("no stream was opened")
			return nil
		}
	}
}

func (s *scriptedStream) report(value int, keys ...string) {
	for _, key := range keys {
		s.events <- fmt.Sprintf(`{"key":%q,"current":%d}`, key, value)
	}
}

func TestWatchAtALimitKeepsItsEstablishedKeys(t *testing.T) {
	needSDKs(t)
	forEach(t, "Limit", startDrivers(t), func(t *testing.T, d *driver) {
		s, nextStream := scriptedNodes(t, d)
		var keys []string
		for i := range 400 {
			keys = append(keys, fmt.Sprint(i))
		}
		s.ok("watch", fields{"keys": keys[:200]}, nil)
		established := nextStream()
		established.report(1, keys[:200]...)
		s.awaitValue("199", 1)

		s.ok("watch_add", fields{"keys": keys[200:]}, nil)
		added := nextStream()
		added.report(1, keys[200:399]...)
		added.events <- `{"key":"399","error":{"status":429,"kind":"busy","detail":"the node is full",` +
			`"remedy":"","may_have_allocated":false}}`
		testenv.Eventually(t, patience, "a warning", func() bool {
			return strings.Contains(d.process.Log(), "the node is full")
		})
		s.ok("watch_remove", fields{"keys": keys[:1]}, nil)
		time.Sleep(100 * time.Millisecond) // A merge would begin now.
		established.report(2, "1")
		s.awaitValue("1", 2)

		added.report(1, "399")
		if merged := nextStream(); len(added.Keys) != 200 || len(merged.Keys) != 399 {
			t.Errorf("the new keys' stream has %d keys, and the merged one %d", len(added.Keys), len(merged.Keys))
		}
	})
}

func TestWatchLeavesAStoppingNodeOnceAnotherHasTakenOver(t *testing.T) {
	needSDKs(t)
	forEach(t, "Handover", startDrivers(t), func(t *testing.T, d *driver) {
		s, nextStream := scriptedNodes(t, d)
		s.ok("watch", fields{"keys": []string{"a", "b"}}, nil)
		stream := nextStream()
		for value := 1; value <= 2; value++ {
			stream.events <- `{"leaving":true}`
			successor := nextStream()
			if successor.host == stream.host {
				t.Error("the successor is on the stopping node")
			}
			successor.report(value, "a")
			s.awaitValue("a", int64(value))
			stream.report(value, "b")
			s.awaitValue("b", int64(value))
			successor.report(value, "b")
			select {
			case <-stream.closed:
			case <-time.After(patience):
				t.Fatal("the stream on the stopping node stays open")
			}
			stream = successor
		}
	})
}

func TestWatchResumesFromItsLastPosition(t *testing.T) {
	needSDKs(t)
	forEach(t, "Resume", startDrivers(t), func(t *testing.T, d *driver) {
		s, nextStream := scriptedNodes(t, d)
		resumedFrom := func(want string) *scriptedStream {
			t.Helper()
			stream := nextStream()
			if stream.resume != want {
				t.Fatalf("the stream of %v resumes from %q, want %q", stream.Keys, stream.resume, want)
			}
			return stream
		}
		s.ok("watch", fields{"keys": []string{"a", "b"}}, nil)
		lost := resumedFrom("new")
		lost.report(1, "a", "b")
		lost.events <- `{"position":"7-1"}`
		close(lost.events)

		stopping := resumedFrom("7-1")
		stopping.events <- `{"position":"7-2"}`
		stopping.events <- `{"leaving":true}`
		successor := resumedFrom("7-2")
		stopping.report(2, "b")
		s.awaitValue("b", 2)
		successor.events <- `{"position":"7-3"}`
		select {
		case <-stopping.closed:
		case <-time.After(patience):
			t.Fatal("the stream on the stopping node stays open")
		}

		s.ok("watch_add", fields{"keys": []string{"c"}}, nil)
		resumedFrom("new")
	})
}
