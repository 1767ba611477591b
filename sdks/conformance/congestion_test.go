//go:build linux

package conformance

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func testCongestion(t *testing.T, c *testCluster, drivers []*driver) {
	// No attempt becomes overdue.
	open := func(t *testing.T, d *driver) (*proxy, session) {
		p, _ := openThroughProxy(t, c, d)
		return p, d.open(t, c.options().with(fields{"urls": []string{p.url}, "attempt_timeout_ms": 70_000}))
	}
	forEach(t, "ACongestedNodeLearnsTheDeadline", drivers, func(t *testing.T, d *driver) {
		p, s := open(t, d)
		var told atomic.Bool
		p.follow(func(x *exchange) {
			x.w.Header().Set("Seqsvr-Congested", "1")
			told.Store(x.body.TimeoutMs <= 4500)
			x.ask()()
		})
		testenv.Eventually(t, patience, "a timeout within the deadline", func() bool {
			s.call("alloc", fields{"key": s.key("a"), "timeout_ms": 4500})
			return told.Load()
		})
	})
	forEach(t, "ALateCallIsNotSentToACongestedNode", drivers, func(t *testing.T, d *driver) {
		p, s := open(t, d)
		late := make(chan message, 1)
		p.follow(func(x *exchange) {
			x.w.Header().Set("Seqsvr-Congested", "1")
			answer := x.ask()
			if x.n == 1 { // The key's next call loses most of its time behind this one.
				go func() { late <- s.call("alloc", fields{"key": s.key("a"), "timeout_ms": 8000}) }()
				time.Sleep(6 * time.Second)
			}
			answer()
		})
		s.want("alloc", fields{"key": s.key("a")}, first(1))
		s.refused(<-late, "busy", "not sent")
		s.want("alloc", fields{"key": s.key("a")}, first(2))
	})
}
