package leader

import (
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// While commits overlap, the next round is proposed before the previous one has been committed. A caller then
// waits for about a quarter of a commit before its own begins, instead of half of one.

const (
	// The second commit begins no sooner than this share of the fastest recent commit after the first.
	// Two commits that began together would stay together, and act like one.
	staggerPercent = 35
	// fastestRise is the share of the difference, as a divisor, by which a slower commit raises combiner.fastest.
	fastestRise = 64
)

// flight is a commit that runs beside the combiner's goroutine.
type flight struct {
	began time.Time
	// proposed is closed once no later round can overtake this one. answered is closed after that, when this
	// round and all earlier ones have their outcomes.
	proposed, answered chan struct{}
}

// awaitTurn waits until the next round may be formed: until no commit is in flight or, if commits overlap, only one.
func (c *combiner) awaitTurn(overlap bool) {
	if c.newest == nil {
		return
	}
	if !overlap {
		<-c.newest.answered
		c.newest, c.previous = nil, nil
		return
	}
	if c.previous != nil {
		<-c.previous.answered
	}
	// The state machine refuses a batch that a later one of its AllocSvr has overtaken.
	<-c.newest.proposed

	c.mu.Lock()
	stagger := c.fastest * staggerPercent / 100
	c.mu.Unlock()
	if wait := stagger - time.Since(c.newest.began); wait > 0 {
		notify.PauseUnless(c.newest.answered, wait)
	}
}

// launch starts a round's commit, and returns at once.
func (c *combiner) launch(round []waitingBatch) {
	f, previous := &flight{began: time.Now(), proposed: make(chan struct{}), answered: make(chan struct{})}, c.newest
	c.newest, c.previous = f, previous
	// Callers that miss a round get the next one soon, so no round waits for them.
	c.mu.Lock()
	c.expected, c.lastCallers = 0, 0
	c.mu.Unlock()

	go func() {
		defer close(f.answered)
		proposed := sync.OnceFunc(func() { close(f.proposed) })
		replies, err := c.commit(round, proposed)
		proposed()
		if err == nil { // A refusal takes microseconds.
			c.noteCommitTime(time.Since(f.began))
		}
		if previous != nil {
			<-previous.answered
		}
		answer(round, replies, err)
	}()
}

func (c *combiner) noteCommitTime(took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fastest == 0 || took < c.fastest {
		c.fastest = took
	} else {
		c.fastest += (took - c.fastest) / fastestRise
	}
}
