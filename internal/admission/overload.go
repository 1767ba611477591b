package admission

import (
	"fmt"
	"maps"
	"sync"
	"time"
)

// Source is the origin of some load. User is empty for handshakes and route streams.
type Source struct {
	Class Class
	User  string
}

func (s Source) String() string {
	what := s.Class.String() + " requests"
	if s.Class == Handshake {
		what = "new connections"
	}
	if s.User == "" {
		return what
	}
	return fmt.Sprintf("%s of user %s", what, s.User)
}

// history records the work that has waited at a node's gates.
type history struct {
	mu       sync.Mutex
	refusals map[Source]uint64
	// seconds is a ring, whose newest entry has the index newest.
	seconds [historySeconds]second
	newest  int
}

type second struct {
	began time.Time
	// delay is the longest wait.
	delay   time.Duration
	refused bool
	// keys counts the keys that have waited or were refused.
	keys map[Source]int
}

func (s *second) recent(now time.Time) bool { return now.Sub(s.began) < historySeconds*time.Second }

func (h *history) record(now time.Time, work Work, queued time.Duration, refused bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.seconds[h.newest].began) >= time.Second {
		h.newest = (h.newest + 1) % len(h.seconds)
		h.seconds[h.newest] = second{began: now, keys: map[Source]int{}}
	}
	s, source := &h.seconds[h.newest], work.source()
	s.delay = max(s.delay, queued)
	s.keys[source] += work.Keys
	if refused && work.Class != unread {
		if h.refusals == nil {
			h.refusals = map[Source]uint64{}
		}
		h.refusals[source]++
		s.refused = true
	}
}

// CountRefusal records work that one of the node's configured bounds has refused.
func (n *Node) CountRefusal(work Work) { n.history.record(time.Now(), work, 0, true) }

// Refusals returns the number of refused requests since the start. Every exported class has an entry.
func (n *Node) Refusals() map[Source]uint64 {
	all := map[Source]uint64{}
	for class := range unread {
		all[Source{Class: class}] = 0
	}
	n.history.mu.Lock()
	defer n.history.mu.Unlock()
	maps.Copy(all, n.history.refusals)
	return all
}

// Delay returns the mean, over the last historySeconds, of each second's longest queueing delay.
func (n *Node) Delay() time.Duration {
	n.history.mu.Lock()
	defer n.history.mu.Unlock()
	var total time.Duration
	for _, s := range n.history.seconds {
		if s.recent(time.Now()) {
			total += s.delay
		}
	}
	return total / historySeconds
}

// OverloadedBy describes the largest source of an overload, and is empty if there is no overload.
func (n *Node) OverloadedBy() string {
	n.history.mu.Lock()
	defer n.history.mu.Unlock()
	var seconds int
	var largest Source
	keys := map[Source]int{}
	for _, s := range n.history.seconds {
		if !s.recent(time.Now()) || (!s.refused && s.delay < overloadedDelay) {
			continue
		}
		seconds++
		for source, count := range s.keys {
			keys[source] += count
			if keys[source] > keys[largest] {
				largest = source
			}
		}
	}
	if seconds < overloadedSeconds {
		return ""
	}
	return largest.String()
}
