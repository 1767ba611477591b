package dispatch

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Caller is the origin of a request.
type Caller struct {
	Protocol Protocol
	// Login is nil for a caller who may do everything.
	Login *access.Login
	// Context bounds the request.
	Context context.Context
	// BeforeWait is an optional hook that is called before the request blocks. The request then
	// waits on the context that the hook returns.
	BeforeWait func() context.Context
	// Observer marks a console's polling, which is left out of the busiest keys that the console shows.
	Observer bool
}

// CallerOf returns the caller whose login is in ctx.
func CallerOf(ctx context.Context, p Protocol) Caller {
	return Caller{Protocol: p, Login: access.LoginOf(ctx), Context: ctx}
}

// Request is one operation on a list of keys, for use by one goroutine at a time.
type Request struct {
	Items []Item
	// Timeout limits the time that the request spends blocked.
	Timeout time.Duration
	// Independent makes the pipeline authorize and count each item separately. It is set when the
	// items come from separate Redis commands.
	Independent bool
	// Partial lets Alloc return as soon as some keys are answered. Keys that are still waiting for
	// the stores then fail.
	Partial bool
	// Incremental lets Local.Alloc return before all keys are answered. The remaining answers then
	// arrive through Request.Deferred.
	Incremental bool
	Deferred    Deferred
	// Prefer is the address of another node that could serve the request faster. It is sent to the
	// client as a hint.
	Prefer string
	// Scratch is memory that the local backend reuses from one request to the next.
	Scratch any

	p      *Pipeline
	op     *Operation
	caller Caller
	// cancel releases the context of SetTimeout, and is otherwise nil.
	cancel context.CancelFunc
	names  []byte // storage for the items' Name fields
	tally  tally
	timing timing
	// spare keeps the request's own buffers while it has borrowed large ones.
	spare *Request
	// One of these is set once the request has asked for the CPU.
	hadTurn, turnRefused bool
	// turn is held by a large request until it blocks or has run.
	turn  admission.Room
	visit storeVisit
	progress
}

type progress struct {
	// Origin tells how an advance is audited.
	Origin terms.Origin

	err error
	// deadline is set when the request first blocks.
	deadline time.Time
	strict   bool
	// hasDeadline is set if the caller has said how long it waits.
	hasDeadline bool
	// queued is the time spent at gates.
	queued   time.Duration
	diverted bool
	// cutover is the Redis cutover that was running when Admit began, if any.
	cutover      *access.Cutover
	unknownSpace string
	// heldIn is the count of keys in flight to which the request has added heldKeys.
	heldIn   *keyCount
	heldKeys int64

	admitted, nonBlocking, recorded bool
}

const (
	// Requests with more than largeKeys keys are large.
	largeKeys = 512
	// pooledKeys is the capacity above which a request's memory is not reused.
	pooledKeys = 16 << 10
)

var requests = sync.Pool{New: func() any { return new(Request) }}

// Begin starts a request and checks the caller's role. End must follow. Once a request has
// failed, its methods do nothing and return that error.
func (p *Pipeline) Begin(op *Operation, c Caller) *Request {
	r := requests.Get().(*Request)
	r.p, r.caller = p, c
	r.hadTurn, r.turnRefused = false, false
	r.tally.start(p.cfg.Metrics)
	r.timing = timing{}
	r.Next(op, c.Login)
	return r
}

var errPanicked error = status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "the handler panicked")

// Serve calls handle between Begin and End, unless the caller lacks the operation's role.
func (p *Pipeline) Serve(op *Operation, c Caller, handle func(*Request) error) (err error) {
	r := p.Begin(op, c)
	defer func() { r.End(err) }()
	if r.err != nil {
		return r.err
	}
	err = errPanicked
	return handle(r)
}

// Next reuses r for the client's next pipelined command. Call Record first. Latency is measured
// once for all the commands, so the start time is kept.
func (r *Request) Next(op *Operation, login *access.Login) {
	r.dropItems()
	r.Timeout, r.Independent, r.Partial = r.p.cfg.MaxWait, false, false
	r.op, r.caller.Login, r.progress, r.Incremental, r.Deferred, r.Prefer = op, login, progress{}, false, nil, ""
	r.err = login.May(op.rule)
}

// Record stores the outcome for the metrics: err, or else the first error of any item. Later calls
// are ignored.
func (r *Request) Record(err error) {
	if r.recorded {
		return
	}
	r.recorded = true
	r.describe()
	if r.Independent {
		anyFailed := false
		for i := range r.Items {
			r.tally.add(r.op, r.Items[i].Err)
			anyFailed = anyFailed || r.Items[i].Err != nil
		}
		r.sample(nil, anyFailed)
		return
	}
	if err == nil {
		err = r.err
	}
	first := err
	if first == nil {
		first = r.Err()
	}
	r.tally.add(r.op, first)
	r.sample(err, first != nil)
}

// End records the request and releases it, along with its items.
func (r *Request) End(err error) {
	if r.cancel != nil {
		r.cancel()
		r.cancel = nil
	}
	r.Record(err)
	r.flush()
	r.dropItems()
	if cap(r.Items) <= pooledKeys {
		r.p, r.caller, r.Deferred = nil, Caller{}, nil
		requests.Put(r)
	}
}

func (r *Request) dropItems() {
	r.turn.Leave()
	r.leaveStores()
	clear(r.Items)
	r.Items, r.names = r.Items[:0], r.names[:0]
	r.releaseKeys()
	r.returnBuffers()
}

// Err returns the error of the whole request, or else of the first item that failed.
func (r *Request) Err() error {
	if r.err != nil {
		return r.err
	}
	for i := range r.Items {
		if err := r.Items[i].Err; err != nil {
			return err
		}
	}
	return nil
}

// Pending reports whether any item is pending.
func (r *Request) Pending() bool {
	for i := range r.Items {
		if r.Items[i].Pending() {
			return true
		}
	}
	return false
}

// CanWait reports whether the local backend may block.
func (r *Request) CanWait() bool { return !r.nonBlocking }

// Context returns the context for blocking operations. Call it before anything that may take long,
// but not for requests that can be answered from memory.
func (r *Request) Context() context.Context {
	r.turn.Leave()
	r.holdKeys()
	if r.deadline.IsZero() {
		r.deadline = time.Now().Add(r.Timeout)
	}
	return r.waitContext()
}

func (r *Request) waitContext() context.Context {
	if r.caller.BeforeWait != nil {
		return r.caller.BeforeWait()
	}
	return r.caller.Context
}

// Add appends a key of a space. It copies name. The item is valid until the next Add.
func (r *Request) Add(space *terms.Space, key terms.Key, name []byte) *Item {
	return add(r, space, key, name)
}

func add[T string | []byte](r *Request, space *terms.Space, key terms.Key, name T) *Item {
	n := len(r.Items)
	r.Items = slices.Grow(r.Items, 1)[:n+1] // the new element is already zeroed
	it := &r.Items[n]
	it.Space, it.Key = space, key
	if space.Kind == terms.KindName {
		from := len(r.names)
		r.names = append(r.names, name...)
		it.Name = r.names[from:]
	}
	return it
}

// prepare looks up a key space by name and makes room for n items. It may block.
func (r *Request) prepare(name string, n int) (*terms.Space, error) {
	if r.err != nil {
		return nil, r.err
	}
	if err := r.checkSize(n); err != nil {
		return nil, err
	}
	if err := r.Expect(n); err != nil {
		return nil, err
	}
	spaces, err := r.spaces()
	if err != nil {
		return nil, err
	}
	name = cmp.Or(name, terms.DefaultSpace)
	i := slices.IndexFunc(spaces, func(s terms.Space) bool { return s.Name == name })
	if i < 0 && r.p.cfg.Provisional != nil && r.p.cfg.Provisional() { // The real cluster may have the space.
		return nil, status.Refusef(seqpb.Code_CODE_NOT_READY, "the cluster is not open yet, and has no space %.80q so far", name)
	}
	if i < 0 {
		r.unknownSpace = name
		return nil, invalid("there is no space %.80q: the cluster has %s; seqctl space add creates one",
			name, strings.Join(terms.LiveNames(spaces), ", "))
	}
	if spaces[i].Dropped {
		return nil, status.DroppedSpace(name)
	}
	if n > largeKeys {
		r.waitContext() // This request is slow, so do not hold up the connection's other requests.
	}
	if err := r.takeTurn(n); err != nil {
		return nil, err
	}
	r.Items = slices.Grow(r.Items, n)
	return &spaces[i], nil
}

func (r *Request) spaces() ([]terms.Space, error) {
	defer r.Waits(traffic.Other)
	if local := r.p.cfg.Local; local != nil {
		if spaces, err := local.Spaces(r); err == nil || !r.Forwards() {
			return spaces, err
		}
	}
	ctx, cancel := r.forwardContext()
	defer cancel()
	spaces, err := r.remote().Spaces(ctx)
	if err != nil {
		return nil, ForwardedFailure(err)
	}
	return spaces, nil
}
