package logwriter

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/backoff"
)

// A leader gives way only if the others could elect one of themselves and commit sooner without it.
// The evidence is an acknowledgment that Transport holds back: the follower has received and written
// entries that the leader is still writing. If all disks are slow, none is held for long.
const (
	// fasterBy is how many times as long as a follower took a slower leader must take in addition.
	fasterBy = 3
	// stalledBy is that factor for a single write. A follower's write is one sync, but one that is too
	// large for raft.wal takes up to three, and may wait for three more of a drain.
	stalledBy = 6
	// stalledWaitMax limits that additional time for a stalled leader, because a follower that has just
	// caught up took long for another reason.
	stalledWaitMax = 3 * time.Second
	// A leader is slower than a follower if slowerWrites writes in a row, over at least slowerFor, each
	// delayed an acknowledgment by more than slowerBy.
	slowerWrites = 3
	slowerFor    = 5 * time.Second
	slowerBy     = 10 * time.Millisecond
)

// Followers holds what a leader has measured of its followers in its latest term.
type Followers struct {
	writer *Writer

	mu   sync.Mutex
	term uint64
	byID map[raft.ServerID]*follower
}

type follower struct {
	// roundTrip measures heartbeats, which need no disk, and appends the requests with entries.
	roundTrip, appends backoff.Latency
	// distance is the shortest round trip of the heartbeats that the follower has answered.
	heartbeats int
	distance   time.Duration
	// quickestAppend is the shortest request with entries since the last check of Overlap. If there has
	// been none, it keeps its earlier value.
	appendsSinceCheck int
	quickestAppend    time.Duration
	// acknowledged is the last entry that the follower has stored, and took how long that request took.
	acknowledged uint64
	took         time.Duration
	// acknowledgedAt is when that acknowledgment arrived.
	acknowledgedAt time.Time
	// aheadWrites counts the latest acknowledgments that all waited long for the leader. The first of
	// them arrived at aheadSince.
	aheadWrites int
	aheadSince  time.Time
}

// update changes a follower's measurements, unless the request was of an earlier term.
func (f *Followers) update(id raft.ServerID, term uint64, change func(*follower)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term < f.term {
		return
	}
	if term > f.term || f.byID == nil {
		f.term, f.byID = term, map[raft.ServerID]*follower{}
	}
	if f.byID[id] == nil {
		f.byID[id] = &follower{}
	}
	change(f.byID[id])
}

func (p *follower) noteHeartbeat(took time.Duration) {
	p.roundTrip.Add(took)
	if p.heartbeats == 0 || took < p.distance {
		p.distance = took
	}
	p.heartbeats++
}

func (p *follower) acknowledge(index uint64, took time.Duration) {
	p.appends.Add(took)
	if p.appendsSinceCheck == 0 || took < p.quickestAppend {
		p.quickestAppend = took
	}
	p.appendsSinceCheck++
	p.acknowledged, p.took, p.acknowledgedAt = index, took, time.Now()
}

// release is called when the leader has written what the follower has acknowledged.
func (p *follower) release() {
	if time.Since(p.acknowledgedAt) <= max(slowerBy, fasterBy*p.took) {
		p.aheadWrites = 0
	} else if p.aheadWrites++; p.aheadWrites == 1 {
		p.aheadSince = p.acknowledgedAt
	}
}

// majority reports whether the followers that match are a majority of the voters by themselves.
func (f *Followers) majority(term uint64, members []raft.Server, matches func(*follower) bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	matching := 0
	for _, m := range members {
		if p := f.byID[m.ID]; p != nil && m.Suffrage == raft.Voter && matches(p) {
			matching++
		}
	}
	return term == f.term && 2*matching > voters(members)
}

// AreWaiting reports whether a majority has been waiting for the leader's current write for longer
// than patience, and for much longer than its own writes took.
func (f *Followers) AreWaiting(term uint64, members []raft.Server, patience time.Duration) bool {
	return f.majority(term, members, func(p *follower) bool {
		return !f.writer.isDurable(p.acknowledged) && time.Since(p.acknowledgedAt) > max(patience, min(stalledBy*p.took, stalledWaitMax))
	})
}

// AreFaster reports whether a majority has been much faster than the leader for some seconds.
func (f *Followers) AreFaster(term uint64, members []raft.Server) bool {
	return f.majority(term, members, func(p *follower) bool {
		return p.aheadWrites >= slowerWrites && time.Since(p.aheadSince) >= slowerFor
	})
}

// Fastest returns the candidate that has acknowledged the most entries, and among equals the one that
// usually does so first, with the index of its last entry. It returns "" if none has acknowledged any.
func (f *Followers) Fastest(candidates []raft.ServerID) (fastest raft.ServerID, acknowledged uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	best := &follower{}
	for _, id := range candidates {
		p := f.byID[id]
		if p == nil || p.acknowledged < best.acknowledged {
			continue
		}
		if p.acknowledged > best.acknowledged || p.appends.Mean() < best.appends.Mean() {
			fastest, best = id, p
		}
	}
	return fastest, best.acknowledged
}

// RoundTrip returns the typical time of a heartbeat to a follower, or 0 if it is unknown.
func (f *Followers) RoundTrip(id raft.ServerID) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p := f.byID[id]; p != nil {
		return p.roundTrip.Mean()
	}
	return 0
}
