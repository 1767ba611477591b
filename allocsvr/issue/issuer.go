// Package issue allocates sequence numbers for callers.
//
// A request is a list of Asks. Keys with reserved numbers are answered immediately and without a
// lock (AllocReady, alloc.go). The others enter the state machine of cold.go, which is the place to
// start reading. They wait for a range reservation (ordinary.go) or for their own commit (exact.go),
// also while their space is switched (switch.go). A repeated request ID gets the same numbers again
// (once.go). Reads (read.go, diff.go) and watches (watch.go) reserve nothing. wait.go has the waiting that
// allocations, reads and advances share.
//
// Guarantees:
//   - In an exact space (exact.go), a number is returned only after its commit. In other spaces, and
//     until this node learns of a switch (switch.go), it is returned only after these checks pass, in
//     order and without blocking in between: the key's section is open on this node, its range belongs
//     to the Set, the lease is valid, and the key has numbers left below a durable bound.
//   - The numbers of one Ask are consecutive and follow the key's last number. The first reply
//     after a machine loss reports the gap. Asks for the same key are answered in order.
//   - Waiting is bounded by each caller's timeout and by Config.MaxInFlight. Only a commit that was
//     sent is awaited for longer, up to Config.MaxWait.
//   - An allocation never waits for a watcher, and allocates no memory for one.
//
// Package sections reserves and releases ranges, and package evict chooses the keys to evict.
package issue

import (
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Config configures an Issuer.
type Config struct {
	Arena  *arena.Arena
	Table  *sections.Table
	Window *requestid.Window
	Store  *storelink.Session
	// MakeRoom triggers eviction, which continues while any request waits for memory. If it is nil,
	// a full arena rejects new keys.
	MakeRoom func()
	// MaxInFlight and MaxWait are described in allocsvr.Config.
	MaxInFlight int
	MaxWait     time.Duration
	// News returns a channel that is closed at the next change of sections, routes or the lease.
	News func() <-chan struct{}
	// Settled returns a channel that is closed the next time that queued store operations complete.
	Settled func() <-chan struct{}
	// Stopping is closed at shutdown to unblock waiting callers.
	Stopping <-chan struct{}
	// Leaving reports whether the node is about to stop. A stopping node serves only the
	// keys that it owns, even in exact spaces.
	Leaving func() bool
	Jitter  func(time.Duration) time.Duration
	Count   *Counters
}

// Counters holds the Issuer's statistics, which accumulate across sessions. Calls served from
// memory do not update them.
type Counters struct {
	// ColdWaits counts the requests that had to wait. ColdLooks counts how often a waiting key was
	// polled. Busy counts the requests rejected because too many were waiting.
	ColdWaits, ColdLooks, Busy atomic.Uint64
	// Waiting is the number of requests that are blocked now. Crowded is how many of them are
	// blocked because the arena is full. Watched is the number of keys in all subscriptions.
	Waiting, Crowded, Watched atomic.Int64
	// Feed tells how well the watches of exact spaces follow the stores.
	Feed changefeed.Stats
}

// Issuer serves the calls of one session. Its goroutine exits when idle or when Config.Stopping is
// closed.
type Issuer struct {
	cfg     Config
	watches watches
	waiters *waiters
	ids     *terms.IDSource
}

// New makes an Issuer.
func New(cfg Config) *Issuer {
	s := &Issuer{cfg: cfg, ids: terms.NewIDSource()}
	s.waiters = &waiters{s: s, wake: make(chan struct{}, 1)}
	if cfg.Table != nil {
		cfg.Table.Observe(s.watches.advanced, s.watches.moved)
	}
	return s
}

// IDBytes is the length of a request ID, which is the size of a UUID.
const IDBytes = 16

// Ask is an allocation request for one key, together with its result.
type Ask struct {
	// Key is the key to allocate N numbers for. ID is the optional request ID.
	Key terms.Key
	N   uint32
	ID  *[IDBytes]byte
	// FreshID is set if ID was made up after the key's space became exact. The owner's deduplication
	// cache is not searched for it on the way to the stores (switch.go).
	FreshID bool
	// Either Result or Err is set on return. A request whose Err is already set is skipped.
	Result
	Err error

	// Since is the Unix time, in milliseconds, from which repeated request IDs are guaranteed to be
	// detected.
	Since uint64

	token *requestid.Token // the exclusive right to execute the request with this ID
}

// Fail sets the request's error and unlocks its request ID, so that a retry can execute.
func (a *Ask) Fail(why error) {
	a.Err = why
	a.unlockID()
}

// holdsIDLock reports whether an unanswered request has missed the deduplication cache, and so has the
// exclusive right to execute its ID.
func (a *Ask) holdsIDLock() bool { return a.token != nil }

// unlockID gives up the lock on the request ID in the deduplication cache, if the request has it.
func (a *Ask) unlockID() {
	if a.holdsIDLock() {
		a.token.Abort()
	}
}

// Result is the allocated range First to First+Count−1.
type Result struct {
	First terms.Seq
	Count uint32
	// GapFrom and GapTo are the ends of a gap: numbers just below First that may never have been
	// issued. GapTo is 0 if there is no gap.
	GapFrom, GapTo terms.Seq
	Replayed       bool
}

// Prev is the number before First.
func (r Result) Prev() terms.Seq { return r.First - 1 }

// timeoutFailure returns the failure of an item that ran out of time, and for which nothing was
// issued. onTimeout is the failure that its state prescribes, if any.
func (s *Issuer) timeoutFailure(onTimeout *status.Failure, err error) *status.Failure {
	switch {
	case s.stopping():
		return sections.ErrStopping
	case onTimeout != nil:
		return onTimeout
	case s.cfg.Store.Leader() == "":
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "the key needs a commit and the store group has no reachable leader: %v", err)
	}
	return status.Refusef(seqpb.Code_CODE_BUSY, "the store group did not commit numbers for the key in time: %v", err)
}

// errLeaseExpired is preallocated, because a node without a lease may return it at a high rate.
var errLeaseExpired = &status.Failure{Code: seqpb.Code_CODE_LEASE_EXPIRED, Message: "this node's lease has run out; it serves again once it reaches the store group's leader"}

// errReserving is returned to a caller that cannot wait for a range reservation.
var errReserving = &status.Failure{Code: seqpb.Code_CODE_BUSY, Message: "a range is being reserved; retry", Reserving: true}
