package logwriter

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seqsvr/seqsvr/internal/backoff"
)

const (
	// A disk is slow if at least slowWritesMin writes in a row, over slowFor, took longer than
	// slowWrite. A write is one sync of raft.wal.
	slowWrite     = 50 * time.Millisecond
	slowWritesMin = 3
	slowFor       = 10 * time.Second
	// A disk is stalled while one write takes longer than stalledAfter. With probeAfter, that shows
	// within ten seconds.
	stalledAfter = 5 * time.Second
)

// Disk measures the writes to the Raft log, of which one runs at a time.
type Disk struct {
	// Seconds has the duration of each write.
	Seconds prometheus.Histogram

	mu      sync.Mutex
	writing bool
	// since is when the current write began, or when the last one ended.
	since   time.Time
	typical backoff.Latency
	// slowWrites counts the latest writes that were all slow. The first of them began at slowSince.
	slowWrites int
	slowSince  time.Time
}

// DiskState describes the recent writes.
type DiskState struct {
	// Typical is how long a write takes.
	Typical time.Duration
	// Pending is how long the current write has taken so far, or 0 if there is none.
	Pending time.Duration
	// Slow and Stalled call for an operator's attention.
	Slow, Stalled bool
}

func newDisk() *Disk {
	return &Disk{since: time.Now(), Seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "seqsvr_store_log_sync_seconds",
		Help:    "Durable writes to the Raft log, each of which normally has one sync. An idle store makes one every 5 s.",
		Buckets: []float64{0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5},
	})}
}

func (d *Disk) begin() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.since) >= probeAfter {
		// Writes this rare would take minutes to outweigh the older ones.
		d.typical = backoff.Latency{}
	}
	d.writing, d.since = true, time.Now()
}

func (d *Disk) end() {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	took := now.Sub(d.since)
	d.Seconds.Observe(took.Seconds())
	d.typical.Add(took)
	if took <= slowWrite {
		d.slowWrites = 0
	} else if d.slowWrites++; d.slowWrites == 1 {
		d.slowSince = d.since
	}
	d.writing, d.since = false, now
}

// idleFor returns the time since the last write, or 0 during one.
func (d *Disk) idleFor() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.writing {
		return 0
	}
	return time.Since(d.since)
}

// State returns the current measurements.
func (d *Disk) State() DiskState {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := DiskState{Typical: d.typical.Mean()}
	if d.writing {
		s.Pending = time.Since(d.since)
	}
	s.Stalled = s.Pending > stalledAfter
	s.Slow = d.slowWrites >= slowWritesMin && d.since.Sub(d.slowSince) >= slowFor
	return s
}
