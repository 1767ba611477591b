//go:build linux

package conformance

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// awaitValues waits until the watch has reported at least the wanted value for each key.
func (s session) awaitValues(what string, want map[string]int64) {
	s.t.Helper()
	seen, checked := 0, 0
	reached := map[string]bool{}
	testenv.Eventually(s.t, patience, s.name+" to see "+what, func() bool {
		updates := s.updates()
		for _, m := range updates[checked:] {
			if m.Error != nil {
				s.t.Fatalf("the watch reported %v", m)
			}
			if value, wanted := want[m.Key]; wanted && m.Current >= value && !reached[m.Key] {
				reached[m.Key] = true
				seen++
			}
		}
		checked = len(updates)
		return seen == len(want)
	})
}

// TestWatchOfAGateway watches 20,000 rooms, while ten more join each second and rooms get messages.
func TestWatchOfAGateway(t *testing.T) {
	// The joins fill the small stream twice, so that they include a merge.
	const rooms, joins, joinBytesMax = 20_000, 270, 50_000
	c := startCluster(t, currentBinaries(t), 3)
	reference := c.goSDK()
	var drivers []*driver
	for _, language := range languages() {
		drivers = append(drivers, startDriver(t, language))
	}
	var started atomic.Int32
	forEach(t, "Joins", drivers, func(t *testing.T, d *driver) {
		r := startRelay(t, c.nodes[int(started.Add(1))%len(c.nodes)])
		// On a busy machine, a late heartbeat would reopen a stream, which is not the cost of a join.
		s := d.open(t, c.options().with(fields{"urls": []string{"https://" + r.addr}, "discovery": false, "attempt_timeout_ms": 10_000}))
		newRoom := func(i int) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(s.key(fmt.Sprint(i)))))[:36] }
		var keys []string
		want := map[string]int64{}
		for i := range rooms {
			keys = append(keys, newRoom(i))
			want[keys[i]] = 0
		}
		s.ok("watch", fields{"keys": keys}, nil)
		s.awaitValues("all rooms", want)

		established := r.accepted.Load()
		time.Sleep(2 * time.Second) // A connection that has checked the seed is no stream, and ends by then.
		var streams []int64
		for number := range established {
			if _, ended := r.ended.Load(number + 1); !ended {
				streams = append(streams, number+1)
			}
		}
		bytesBefore := r.bytes.Load()
		random, tick := testenv.Rand(1, 0), time.Tick(100*time.Millisecond)
		for i := range joins {
			<-tick
			joined := newRoom(rooms + i)
			s.ok("watch_add", fields{"keys": []string{joined}}, nil)
			keys = append(keys, joined)
			// The room that has just joined gets a message too, while its stream is being opened.
			for _, key := range []string{joined, keys[rooms+random.IntN(i+1)], keys[random.IntN(rooms)]} {
				number, err := reference.Alloc(t.Context(), client.Name(exact, key))
				must(t, err)
				want[key] = number.First
			}
		}
		s.awaitValues("every update", want)
		each := (r.bytes.Load() - bytesBefore) / joins
		t.Logf("a join took %d bytes in both directions, and %d streams are open", each, r.open.Load())
		if each > joinBytesMax {
			t.Errorf("a join took %d bytes, want at most %d", each, joinBytesMax)
		}
		for _, number := range streams {
			if _, ended := r.ended.Load(number); ended {
				t.Errorf("the established stream %d was closed", number)
			}
		}
		streamsAtMost := func(limit int64) {
			testenv.Eventually(t, patience, fmt.Sprint("at most ", limit, " streams"), func() bool { return r.open.Load() <= limit })
		}
		streamsAtMost(established + 2)

		// The streams of rooms that have left are closed, and a room that returns is reported again.
		s.ok("watch_remove", fields{"keys": keys[1:]}, nil)
		streamsAtMost(1)
		s.ok("watch_add", fields{"keys": keys[1:2]}, nil)
		last := map[string]int64{}
		for _, key := range keys[:2] {
			number, err := reference.Alloc(t.Context(), client.Name(exact, key))
			must(t, err)
			last[key] = number.First
		}
		s.awaitValues("the remaining rooms", last)
	})
}

// TestWatchStartsItsLargeStreamsInTurn uses a node that is slow to read first values.
func TestWatchStartsItsLargeStreamsInTurn(t *testing.T) {
	needSDKs(t)
	forEach(t, "Paced", startDrivers(t), func(t *testing.T, d *driver) {
		var starting, streams atomic.Int32
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var q struct{ Keys []string }
			if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
				return // The test has ended.
			}
			streams.Add(1)
			if n := starting.Add(1); n > 2 {
				t.Errorf("%d streams are starting at once", n)
			}
			time.Sleep(50 * time.Millisecond)
			starting.Add(-1)
			for _, key := range q.Keys {
				fmt.Fprintf(w, "data: {\"key\":%q,\"current\":1}\n\n", key)
			}
			w.(http.Flusher).Flush()
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
		}))
		t.Cleanup(node.Close)
		s := d.open(t, fields{"urls": []string{node.URL}, "attempt_timeout_ms": 60_000})
		var keys []string
		want := map[string]int64{}
		for i := range 9000 {
			keys = append(keys, fmt.Sprintf("%0120d", i))
			want[keys[i]] = 1
		}
		s.ok("watch", fields{"keys": keys}, nil)
		s.awaitValues("all rooms", want)
		if n := streams.Load(); n != 6 {
			t.Errorf("%d streams were opened for 1.1 MB of keys, want 6", n)
		}
	})
}

// TestWatchFailsInANewCluster replaces the cluster at the only address by one with lower counters.
func TestWatchFailsInANewCluster(t *testing.T) {
	needSDKs(t)
	forEach(t, "Lower", startDrivers(t), func(t *testing.T, d *driver) {
		var replaced atomic.Bool
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			id, current := "old", "50"
			if replaced.Load() {
				id, current = "new", "3"
			}
			w.Header().Set("Seqsvr-Cluster-Id", id)
			if expected := r.Header.Get("Seqsvr-Cluster-Id"); expected != "" && expected != id {
				w.WriteHeader(http.StatusMisdirectedRequest)
				fmt.Fprint(w, `{"status":421,"kind":"wrong_cluster","detail":"","remedy":"","may_have_allocated":false}`)
				return
			}
			fmt.Fprintf(w, "data: {\"key\":\"a\",\"current\":%s}\n\n", current)
		}))
		t.Cleanup(node.Close)
		s := d.open(t, fields{"urls": []string{node.URL}})
		s.ok("watch", fields{"keys": []string{"a"}}, nil)
		s.awaitValue("a", 50)
		replaced.Store(true)
		s.awaitUpdate("the other cluster", func(m message) bool { return m.Error != nil && m.Error.Kind == "wrong_cluster" })
		if slices.ContainsFunc(s.updates(), func(m message) bool { return m.Current == 3 }) {
			t.Error("the watch has reported a value of the other cluster")
		}
	})
}
