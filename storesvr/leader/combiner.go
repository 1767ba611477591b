package leader

import (
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file merges the write batches of a Set's AllocSvrs, so that they share one Raft
// commit.
//
// A commit costs about the same for one key as for a thousand, so throughput depends on how many
// callers share it. This is the only place on the commit path where a caller waits for other
// callers.
//
// Commits are normally serial. Where the network takes as long as the disk, two overlap (combiner_overlap.go).

const (
	// With at least busyCallers concurrent callers, each commit is briefly delayed so that more
	// requests can share it.
	busyCallers = 12
	// A commit is delayed by at most nearWait plus half the duration of the last one, which grows with
	// the network's round trip as the callers' way back does. It is never delayed by more than that
	// whole duration.
	nearWait = 4 * time.Millisecond
	// If the callers do not come back in that time, they probably do not wait for their replies. The
	// next shortWaits commits are then delayed by at most nearWait.
	shortWaits = 16
)

// waitingBatch is an AllocSvr's batch that is waiting to be committed.
type waitingBatch struct {
	// Data is the encoded state.Batch, and Ops the number of its operations.
	Data []byte
	Ops  int
	// Callers is how many of the batch's operations have a client waiting for the result.
	Callers int
	// Done receives the outcome. It must not block.
	Done func(state.Reply, error)
}

// commitRound proposes batches in order and returns one reply for each. It should call proposed as soon as
// a later proposal can no longer overtake this one.
type commitRound func(round []waitingBatch, proposed func()) ([]state.Reply, error)

// combiner merges queued batches into commits. It runs a goroutine only while busy.
type combiner struct {
	commit             commitRound
	maxBatches, maxOps int
	overlaps           func() bool
	// full is signaled when enough callers are queued to start the next commit without further
	// delay.
	full chan struct{}
	// newest and previous are the last two commits that were launched, or nil. They may have ended. Only the
	// running goroutine uses these fields, and the next one inherits them.
	newest, previous *flight

	mu      sync.Mutex
	queue   []waitingBatch
	callers int
	running bool
	// The next commit is delayed until this many callers are queued, or until the deadline.
	expected int
	deadline time.Time
	// lastCallers is how many callers were waiting when the previous commit ended.
	lastCallers int
	// shortWaitsLeft is how many more commits may wait only for nearWait. waitsLong is set if the next
	// one may wait longer.
	shortWaitsLeft int
	waitsLong      bool
	// fastest is about the shortest time that a recent overlapping commit took, or 0 before the first.
	fastest time.Duration
}

// newCombiner returns a combiner. One commit holds at most the given numbers of batches and operations.
// overlaps reports whether the next commit may begin before the previous one has ended.
func newCombiner(commit commitRound, maxBatches, maxOps int, overlaps func() bool) *combiner {
	return &combiner{commit: commit, maxBatches: maxBatches, maxOps: maxOps, overlaps: overlaps, full: make(chan struct{}, 1)}
}

// Add queues a batch and returns at once. Batches are committed and answered in the order of these calls.
func (c *combiner) Add(b waitingBatch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = append(c.queue, b)
	c.callers += b.Callers
	switch {
	case !c.running:
		c.running = true
		go c.run()
	case c.callers >= c.expected:
		notify.Ring(c.full)
	}
}

func (c *combiner) run() {
	for {
		overlap := c.overlaps()
		c.awaitTurn(overlap)
		round := c.gather()
		switch {
		case len(round) == 0:
			return
		case overlap:
			c.launch(round)
		default:
			began := time.Now()
			replies, err := c.commit(round, func() {})
			c.expect(round, time.Since(began))
			answer(round, replies, err)
		}
	}
}

func answer(round []waitingBatch, replies []state.Reply, err error) {
	for i, b := range round {
		if err != nil {
			b.Done(state.Reply{}, err)
		} else {
			b.Done(replies[i], nil)
		}
	}
}

// gather waits until the next commit is due and returns its batches. If it returns none, the
// calling goroutine must exit.
func (c *combiner) gather() []waitingBatch {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queue) > 0 && c.callers < c.expected && len(c.queue) < c.maxBatches {
		wait := time.Until(c.deadline)
		if wait <= 0 {
			if c.waitsLong {
				c.shortWaitsLeft = shortWaits
			}
			break
		}
		c.mu.Unlock()
		select {
		case <-c.full:
		case <-time.After(wait):
		}
		c.mu.Lock()
	}
	n, ops := 0, 0
	for ; n < min(len(c.queue), c.maxBatches); n++ {
		if ops += c.queue[n].Ops; n > 0 && ops > c.maxOps {
			break
		}
		c.callers -= c.queue[n].Callers
	}
	round := slices.Clone(c.queue[:n])
	c.queue = slices.Delete(c.queue, 0, n)
	c.running = n > 0
	return round
}

// expect delays the next commit until most of the clients just answered have sent another request.
// Otherwise, clients would split into two groups that always wait for each other's commits.
func (c *combiner) expect(answered []waitingBatch, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	callers := c.callers
	for _, b := range answered {
		callers += b.Callers
	}
	wait := min(took, nearWait+took/2)
	if c.shortWaitsLeft > 0 {
		c.shortWaitsLeft--
		wait = min(wait, nearWait)
	}
	c.expected, c.deadline, c.waitsLong = 0, time.Now().Add(wait), wait > nearWait
	// Delay only if the last two commits both had many callers, because one burst may not repeat.
	if min(callers, c.lastCallers) >= busyCallers {
		c.expected = min(callers*15/16, c.maxOps/2)
	}
	c.lastCallers = callers
}
