package raftnode

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft compacts its log by the number of entries, but an entry with a parcel has half a megabyte. The
// log is therefore limited in bytes too. The limits grow with the state, because a snapshot's cost does.
const (
	// A snapshot is due after snapshotBytesPerKey, and trailingBytesPerKey stay in the log after it.
	snapshotBytesPerKey = 32
	trailingBytesPerKey = 16
	// Each limit is at least logBytesMin, and allows entryBytes for each entry of its setting.
	logBytesMin = 8 << 20
	entryBytes  = 1 << 10
	// trailingMin covers all entries that a leader may resend.
	trailingMin = 2 * MaxAppendEntries
	// compactEvery is how often the size is checked.
	compactEvery = time.Second
)

// logSize measures the entries that Raft has passed to the state machine. After a restart, those are all
// since the last snapshot.
type logSize struct {
	mu            sync.Mutex
	sinceSnapshot uint64
	// newest holds the sizes of the latest entries, oldest first.
	newest []uint32
	// grown is when the latest entry was added.
	grown time.Time
}

func (s *logSize) add(logs []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.grown = time.Now()
	for _, l := range logs {
		s.sinceSnapshot += uint64(len(l.Data))
		s.newest = append(s.newest, uint32(len(l.Data)))
	}
}

func (s *logSize) noteSnapshot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sinceSnapshot = 0
}

func (s *logSize) grewWithin(d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.grown) < d
}

// snapshotIsDue reports whether the log has reached its limit since the last snapshot began.
func (s *logSize) snapshotIsDue(cfg *Config, keys uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sinceSnapshot > bytesLimit(cfg.SnapshotThreshold, keys*snapshotBytesPerKey)
}

// plan returns whether a snapshot is due, and how many entries the log should keep after one.
func (s *logSize) plan(cfg *Config, keys uint64) (due bool, trailing uint64) {
	due = s.snapshotIsDue(cfg, keys)
	s.mu.Lock()
	defer s.mu.Unlock()
	limit := bytesLimit(cfg.TrailingLogs, keys*trailingBytesPerKey)
	var bytes uint64
	for i, size := range slices.Backward(s.newest) {
		bytes += uint64(size)
		if trailing == cfg.TrailingLogs || bytes > limit && trailing >= trailingMin {
			s.newest = s.newest[i:]
			return due, trailing
		}
		trailing++
	}
	if bytes > limit {
		return due, min(trailingMin, cfg.TrailingLogs)
	}
	return due, cfg.TrailingLogs
}

func bytesLimit(entries, forState uint64) uint64 {
	return max(logBytesMin, min(entries, math.MaxUint32)*entryBytes, forState)
}

// compactByBytes keeps the log within its limits until the node leaves.
func (g *Group) compactByBytes() {
	for g.pause(compactEvery) {
		due, trailing := g.fsm.logSize.plan(&g.cfg, g.fsm.estimateKeys())
		g.reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = trailing })
		if due {
			// Raft logs a failure.
			_ = g.await(context.Background(), func() error { return g.raft.Snapshot().Error() })
		}
	}
}
