// Package issue gives callers their numbers.
//
// A request is a list of Asks. What has numbers is answered at once and without a lock
// (AllocReady, alloc.go); the rest starts a reservation and is answered after its commit (cold.go). A
// request with an id gets the same numbers again (once.go). Reading (read.go) and watching (watch.go)
// acquire nothing. One goroutine serves all waiting allocations (waiters.go); reads and advances
// wait in their caller's (wait.go).
//
// Guarantees:
//   - In an exact space (exact.go) a number leaves after its commit. In the others
//     it leaves when, in this order and without a wait in between, the key's section is
//     open here, its range is the Set's, the lease holds, and the key had numbers left below
//     a bound that the store group has made durable.
//   - The numbers of one ask are consecutive, and follow the key's last number; across a hole
//     that a lost machine left, the first answer says so. Asks of one key are answered in order.
//   - Nothing waits without a bound: callers by their time and by Config.MaxInFlight.
//   - Watching costs those who allocate nothing.
//
// The package does not know how a bound is raised or a key handed back (sections), nor which
// keys make room for others (evict).
package issue

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Config of an Issuer.
type Config struct {
	Arena  *arena.Arena
	Table  *sections.Table
	Window *requestid.Window
	Store  Store
	// MakeRoom has keys handed back while Counters.Crowded is not 0. nil: a full arena refuses new keys.
	MakeRoom func()
	// MaxInFlight, MaxWatchedKeys and MaxWait: see allocsvr.Config.
	MaxInFlight, MaxWatchedKeys int
	MaxWait                     time.Duration
	// News is closed at the next change of sections, routes or the lease.
	News func() <-chan struct{}
	// Settled is closed when the queue next settles items. Without it, waiting allocations poll.
	Settled func() <-chan struct{}
	// Stopping is closed when callers that wait are to be let go.
	Stopping <-chan struct{}
	// Leaving, if set, reports that the node is about to stop, and takes no more calls for exact spaces.
	Leaving func() bool
	Jitter  func(time.Duration) time.Duration
	Count   *Counters
}

// Store is the way to the store group.
type Store interface {
	// Alive tells whether the lease holds now; nothing is issued without it.
	Alive() bool
	// Leader is "" while none is known.
	Leader() string
	// Read answers the last numbers; away are the keys, by their place, whose range is not the Set's.
	Read(ctx context.Context, keys []terms.Key) (last []terms.Seq, away []int, err error)
	ReadGaps(ctx context.Context, keys ...terms.Key) ([]*seqpb.Gap, error)
}

// Counters are of all sessions since the start. None is touched by a call that is served warm.
type Counters struct {
	// ColdWaits are requests that had to wait, ColdLooks the looks at single keys that they
	// took, and Busy those refused since too many waited.
	ColdWaits, ColdLooks, Busy atomic.Uint64
	// Waiting are the requests that wait now, Crowded those of them that wait for room in the
	// arena, and Watched the keys of all subscriptions.
	Waiting, Crowded, Watched atomic.Int64
}

// Issuer answers the calls for keys in one session. Its goroutine ends when it is idle, or with Config.Stopping.
type Issuer struct {
	cfg Config
	// WatchReads has a token while a subscription reads keys that are not held.
	WatchReads chan struct{}
	waiters    *waiters
	ids        *terms.IDSource
}

// New makes an Issuer.
func New(cfg Config) *Issuer {
	s := &Issuer{cfg: cfg, WatchReads: make(chan struct{}, 1), ids: terms.NewIDSource()}
	s.waiters = &waiters{s: s, wake: make(chan struct{}, 1)}
	return s
}

// IDBytes is the length of a request id: a UUID.
const IDBytes = 16

// Ask is one key of a request, and its answer.
type Ask struct {
	// Key of which N numbers are wanted; ID is the request's, if it has one.
	Key terms.Key
	N   uint32
	ID  *[IDBytes]byte
	// Result or Err answers. An ask that has an Err from the start is left alone.
	Result
	Err error

	// Since is from when on (Unix ms) a repetition of a request with an id is known to be one.
	Since uint64

	token *requestid.Token // the right to carry out a request with an id
}

// Fail gives an ask up. Who repeats the request may carry it out now.
func (a *Ask) Fail(why error) {
	if a.Err = why; a.token != nil {
		a.token.Abort()
	}
}

// Result of an ask: First, First+1 … First+Count−1.
type Result struct {
	First terms.Seq
	Count uint32
	// HoleFrom..HoleTo may never have been issued; HoleTo is 0 for no hole, else First−1.
	HoleFrom, HoleTo terms.Seq
	Replayed         bool
}

// Prev is the number before First.
func (r Result) Prev() terms.Seq { return r.First - 1 }

// tooLate is the failure of a key whose time ran out; late is what it waited for, if that says more.
func (s *Issuer) tooLate(late *status.Failure, err error) *status.Failure {
	switch {
	case s.stopping():
		return sections.ErrStopping
	case late != nil:
		return late
	case s.cfg.Store.Leader() == "":
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "the key has no reserved numbers and the store group has no reachable leader: %v", err)
	}
	return status.Refusef(seqpb.Code_CODE_BUSY, "the store group did not reserve a range for the key in time: %v", err)
}

// Those without particulars are shared: a node that lost its lease says so many times a second.
var (
	errLeaseExpired = &status.Failure{Code: seqpb.Code_CODE_LEASE_EXPIRED, Message: "this node's lease has run out; it serves again once it reaches the store group's leader"}
	errBusyWaiting  = &status.Failure{Code: seqpb.Code_CODE_BUSY, Message: "too many requests wait for the store group; back off"}
)

// ErrWouldWait is for a key that only a call which may wait can answer. Nothing was issued for it.
var ErrWouldWait error = &status.Failure{Code: seqpb.Code_CODE_BUSY, Message: "the key needs a call that may wait"}

// errReserving answers a cold key whose caller does not wait.
var errReserving = &status.Failure{Code: seqpb.Code_CODE_BUSY, Message: "a range is being reserved; retry", Reserving: true}

// expired is the context of such a caller.
var expired = func() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 0)
	cancel()
	return ctx
}()
